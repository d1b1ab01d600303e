package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"

	"github.com/ethereum/go-ethereum/common"
	"github.com/ethereum/go-ethereum/common/hexutil"
	"github.com/ethereum/go-ethereum/core"
	"github.com/ethereum/go-ethereum/core/state"
	"github.com/ethereum/go-ethereum/core/tracing"
	"github.com/ethereum/go-ethereum/core/types"
	"github.com/ethereum/go-ethereum/core/vm"
	"github.com/ethereum/go-ethereum/crypto"
	"github.com/ethereum/go-ethereum/eth/gasestimator"
	"github.com/ethereum/go-ethereum/eth/tracers/logger"
	"github.com/ethereum/go-ethereum/params"
	"github.com/holiman/uint256"
)

const (
	// geth's defaults
	callGasCap         = 50_000_000
	estimateErrorRatio = 0.015

	revertCode = 3
)

// arguments of eth_call and its kin
type arguments struct {
	From       common.Address    `json:"from"`
	To         *common.Address   `json:"to"`
	Gas        *hexutil.Uint64   `json:"gas"`
	Value      *hexutil.Big      `json:"value"`
	Data       *hexutil.Bytes    `json:"data"`
	Input      *hexutil.Bytes    `json:"input"`
	AccessList *types.AccessList `json:"accessList"`
}

// message is free of charge, and has this much gas unless the arguments say otherwise.
func (a *arguments) message(gas uint64) *core.Message {
	message := &core.Message{
		From: a.From, To: a.To, GasLimit: gas, Value: new(uint256.Int), GasPrice: new(uint256.Int),
		GasFeeCap: new(uint256.Int), GasTipCap: new(uint256.Int), BlobGasFeeCap: new(uint256.Int),
	}
	if a.Gas != nil {
		message.GasLimit = min(uint64(*a.Gas), callGasCap)
	}
	if a.Value != nil {
		message.Value = uint256.MustFromBig(a.Value.ToInt())
	}
	if a.Data != nil {
		message.Data = *a.Data
	}
	if a.Input != nil {
		message.Data = *a.Input
	}
	if a.AccessList != nil {
		message.AccessList = *a.AccessList
	}
	return message.SkipNonceCheck().SkipEOACheck().SkipGasLimitCapCheck()
}

// run does it on this state, on top of the newest block.
func (c *chain) run(on *state.StateDB, message *core.Message, tracer *tracing.Hooks) (*core.ExecutionResult, error) {
	at := core.NewEVMBlockContext(c.head().header, c, nil)
	at.BaseFee, at.BlobBaseFee = new(big.Int), new(big.Int)
	evm := vm.NewEVM(at, on, c.config, vm.Config{NoBaseFee: true, Tracer: tracer})
	defer evm.Release()
	result, err := core.ApplyMessage(evm, message, nil)
	if err == nil {
		on.Finalise(evm.GetRules())
	}
	return result, err
}

func failure(result *core.ExecutionResult) error {
	if errors.Is(result.Err, vm.ErrExecutionReverted) {
		return &refusal{revertCode, "execution reverted", hexutil.Encode(result.Revert())}
	}
	return result.Err
}

func (c *chain) call(a *arguments) (any, error) {
	result, err := c.run(c.state.Copy(), a.message(callGasCap).SkipExecutionGasCapCheck(), nil)
	if err != nil {
		return nil, err
	}
	return hexutil.Encode(result.Return()), failure(result)
}

func (c *chain) estimate(a *arguments) (any, error) {
	options := &gasestimator.Options{
		Config: c.config, Chain: c, Header: c.head().header, State: c.state.Copy(), ErrorRatio: estimateErrorRatio,
	}
	gas, revert, err := gasestimator.Estimate(context.Background(), a.message(0), options, callGasCap)
	if errors.Is(err, vm.ErrExecutionReverted) {
		return nil, &refusal{revertCode, "execution reverted", hexutil.Encode(revert)}
	}
	return hexutil.Uint64(gas), err
}

// accessList runs the call again until its list is complete, and says what the last run used.
func (c *chain) accessList(a *arguments) (any, error) {
	excluded := map[common.Address]struct{}{a.From: {}}
	if a.To != nil {
		excluded[*a.To] = struct{}{}
	}
	header := c.head().header
	for _, precompile := range vm.ActivePrecompiles(c.config.Rules(header.Number, true, header.Time)) {
		excluded[precompile] = struct{}{}
	}
	before := logger.NewAccessListTracer(nil, excluded)
	for {
		list := before.AccessList()
		a.AccessList = &list
		tracer := logger.NewAccessListTracer(list, excluded)
		result, err := c.run(c.state.Copy(), a.message(callGasCap), tracer.Hooks())
		if err != nil {
			return nil, fmt.Errorf("failed to apply transaction: err: %w", err)
		}
		if tracer.Equal(before) {
			answer := map[string]any{"accessList": list, "gasUsed": hexutil.Uint64(result.UsedGas)}
			if result.Err != nil {
				answer["error"] = result.Err.Error()
			}
			return answer, nil
		}
		before = tracer
	}
}

// signAndSend sends a transaction from one of the development accounts, as the templates' stories do.
func (c *chain) signAndSend(a *arguments) (any, error) {
	estimate, err := c.estimate(a)
	if err != nil {
		return nil, err
	}
	message := a.message(0)
	unsigned := &types.LegacyTx{
		Nonce: c.pendingNonce(a.From), GasPrice: new(big.Int).SetUint64(c.baseFee + params.GWei), Gas: uint64(estimate.(hexutil.Uint64)) * 5 / 4,
		To: a.To, Value: message.Value.ToBig(), Data: message.Data,
	}
	for _, secret := range developmentKeys {
		if key, err := crypto.HexToECDSA(secret); err == nil && crypto.PubkeyToAddress(key.PublicKey) == a.From {
			return c.send(types.MustSignNewTx(key, types.LatestSigner(c.config), unsigned))
		}
	}
	return nil, errors.New("unknown account")
}

// simulate is eth_simulateV1 for calls alone: no overrides, and each block's calls build on those before.
func (c *chain) simulate(raw json.RawMessage) (any, error) {
	var asked struct {
		BlockStateCalls []struct {
			Calls []arguments `json:"calls"`
		} `json:"blockStateCalls"`
	}
	if err := json.Unmarshal(raw, &asked); err != nil {
		return nil, err
	}
	on, blocks := c.state.Copy(), []any{}
	for _, planned := range asked.BlockStateCalls {
		left, outcomes := min(c.gasLimit, uint64(callGasCap)), []any{}
		for _, call := range planned.Calls {
			result, err := c.run(on, call.message(left).SkipExecutionGasCapCheck(), nil)
			if err != nil {
				return nil, err
			}
			left -= result.UsedGas
			outcomes = append(outcomes, outcome(result))
		}
		blocks = append(blocks, map[string]any{"calls": outcomes, "number": hexutil.Uint64(len(c.blocks))})
	}
	return blocks, nil
}

func outcome(result *core.ExecutionResult) map[string]any {
	found := map[string]any{
		"status": "0x1", "gasUsed": hexutil.Uint64(result.UsedGas),
		"returnData": hexutil.Encode(result.ReturnData), "logs": []any{},
	}
	if err := failure(result); err != nil {
		found["status"] = "0x0"
		found["error"] = &refusal{revertCode, err.Error(), hexutil.Encode(result.Revert())}
	}
	return found
}
