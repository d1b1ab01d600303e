package main

import (
	"encoding/json"
	"errors"
	"io"
	"math/big"
	"net/http"
	"strconv"
	"strings"

	"github.com/ethereum/go-ethereum/common"
	"github.com/ethereum/go-ethereum/common/hexutil"
	"github.com/ethereum/go-ethereum/core/types"
	"github.com/ethereum/go-ethereum/params"
	"github.com/holiman/uint256"
)

const (
	otherErrorCode    = -32000
	unknownMethodCode = -32601
)

type refusal struct {
	Code    int    `json:"code"`
	Message string `json:"message"`
	Data    any    `json:"data,omitempty"`
}

func (r *refusal) Error() string { return r.Message }

type request struct {
	ID     json.RawMessage   `json:"id"`
	Method string            `json:"method"`
	Params []json.RawMessage `json:"params"`
}

// raw is a parameter as it came; null if it is missing.
func (r *request) raw(index int) json.RawMessage {
	if index >= len(r.Params) {
		return json.RawMessage("null")
	}
	return r.Params[index]
}

// text is a parameter without its quotes.
func (r *request) text(index int) string {
	var found string
	if json.Unmarshal(r.raw(index), &found) != nil {
		return string(r.raw(index))
	}
	return found
}

func (r *request) address(index int) common.Address { return common.HexToAddress(r.text(index)) }
func (r *request) hash(index int) common.Hash       { return common.HexToHash(r.text(index)) }
func (r *request) isTrue(index int) bool            { return r.text(index) == "true" }

func (r *request) number(index int) uint64 {
	found, _ := strconv.ParseUint(r.text(index), 0, 64)
	return found
}

func (c *chain) blockNumber(tag string) uint64 {
	switch tag {
	case "", "latest", "pending", "safe", "finalized":
		return uint64(len(c.blocks) - 1)
	case "earliest":
		return 0
	}
	number, _ := strconv.ParseUint(tag, 0, 64)
	return number
}

func (c *chain) answer(r *request) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case strings.HasPrefix(r.Method, "anvil_"), strings.HasPrefix(r.Method, "evm_"), r.Method == "txpool_status":
		return c.steer(r)
	case r.Method == "eth_call", r.Method == "eth_estimateGas", r.Method == "eth_createAccessList",
		r.Method == "eth_sendTransaction":
		asked := &arguments{}
		if err := json.Unmarshal(r.raw(0), asked); err != nil {
			return nil, err
		}
		switch r.Method {
		case "eth_call":
			return c.call(asked)
		case "eth_estimateGas":
			return c.estimate(asked)
		case "eth_sendTransaction":
			return c.signAndSend(asked)
		}
		return c.accessList(asked)
	}
	return c.tell(r)
}

// tell answers what changes nothing but the pool.
func (c *chain) tell(r *request) (any, error) {
	switch r.Method {
	case "web3_clientVersion":
		return "anvil/amsterdam-node", nil
	case "eth_chainId":
		return (*hexutil.Big)(c.config.ChainID), nil
	case "eth_blockNumber":
		return hexutil.Uint64(len(c.blocks) - 1), nil
	case "eth_gasPrice":
		return hexutil.Uint64(c.baseFee + params.GWei), nil
	case "eth_maxPriorityFeePerGas":
		return hexutil.Uint64(params.GWei), nil
	case "eth_getBlockByNumber":
		if number := c.blockNumber(r.text(0)); number < uint64(len(c.blocks)) {
			return c.blocks[number].answer(r.isTrue(1)), nil
		}
		return nil, nil
	case "eth_getBlockByHash":
		if found := c.blockByHash(r.hash(0)); found != nil {
			return found.answer(r.isTrue(1)), nil
		}
		return nil, nil
	case "eth_getBalance":
		return (*hexutil.Big)(c.state.GetBalance(r.address(0)).ToBig()), nil
	case "eth_getCode":
		return hexutil.Encode(c.state.GetCode(r.address(0))), nil
	case "eth_getStorageAt":
		// Refuse as a pruned node does: the newest value would make an aggregator miscount executions.
		if strings.HasPrefix(r.text(2), "0x") && r.number(2) != uint64(len(c.blocks)-1) {
			return nil, &refusal{Code: -32000, Message: "missing trie node: only the newest state is kept"}
		}
		return c.state.GetState(r.address(0), r.hash(1)), nil
	case "eth_getTransactionCount":
		if r.text(1) == "pending" {
			return hexutil.Uint64(c.pendingNonce(r.address(0))), nil
		}
		return hexutil.Uint64(c.state.GetNonce(r.address(0))), nil
	case "eth_simulateV1":
		return c.simulate(r.raw(0))
	case "eth_getLogs":
		return c.logs(r.raw(0))
	case "eth_sendRawTransaction":
		tx := new(types.Transaction)
		if err := tx.UnmarshalBinary(common.FromHex(r.text(0))); err != nil {
			return nil, err
		}
		return c.send(tx)
	case "eth_getTransactionReceipt":
		if found := c.byHash[r.hash(0)]; found != nil {
			return found.answer(), nil
		}
		return nil, nil
	case "debug_traceTransaction":
		if found := c.byHash[r.hash(0)]; found != nil {
			return found.trace(), nil
		}
		return nil, errors.New("transaction not found")
	case "eth_getTransactionByHash":
		if found := c.byHash[r.hash(0)]; found != nil {
			return found.transaction(), nil
		}
		for _, tx := range c.pool {
			if tx.Hash() == r.hash(0) {
				return fields(tx), nil
			}
		}
		return nil, nil
	}
	return nil, unknown(r)
}

// steer does what only a development chain can.
func (c *chain) steer(r *request) (any, error) {
	switch r.Method {
	case "anvil_setLoggingEnabled":
		return nil, nil // It logs nothing.
	case "anvil_getAutomine":
		return c.automine, nil
	case "txpool_status":
		return map[string]any{"pending": hexutil.Uint64(len(c.pool))}, nil
	case "evm_setAutomine":
		c.automine = r.isTrue(0)
		return true, nil
	case "anvil_setBalance":
		wei, ok := new(big.Int).SetString(strings.TrimPrefix(r.text(1), "0x"), 16)
		if !ok {
			return nil, errors.New("the balance is not a hexadecimal number")
		}
		c.setBalance(r.address(0), uint256.MustFromBig(wei))
		return nil, nil
	case "anvil_setCode":
		code, err := hexutil.Decode(r.text(1))
		if err != nil {
			return nil, err
		}
		c.setCode(r.address(0), code)
		return nil, nil
	case "anvil_setStorageAt":
		c.setStorage(r.address(0), common.HexToHash(r.text(1)), common.HexToHash(r.text(2)))
		return true, nil
	case "anvil_setNextBlockBaseFeePerGas":
		c.baseFee = r.number(0)
		return nil, nil
	case "evm_setNextBlockTimestamp":
		c.nextTime = r.number(0)
		return nil, nil
	case "evm_increaseTime":
		c.ahead += int64(r.number(0))
		return c.ahead, nil
	case "anvil_mine", "evm_mine":
		for range max(r.number(0), 1) {
			c.mine()
		}
		return nil, nil
	case "evm_snapshot":
		return hexutil.Uint64(c.takeSnapshot()), nil
	case "evm_revert":
		return c.revertTo(r.number(0)), nil
	}
	return nil, unknown(r)
}

func unknown(r *request) error {
	return &refusal{unknownMethodCode, "the method " + r.Method + " does not exist/is not available", nil}
}

func (c *chain) ServeHTTP(w http.ResponseWriter, asked *http.Request) {
	body, err := io.ReadAll(asked.Body)
	one := &request{}
	if err == nil {
		err = json.Unmarshal(body, one)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	answer := map[string]any{"jsonrpc": "2.0", "id": one.ID}
	result, err := c.answer(one)
	var known *refusal
	switch {
	case errors.As(err, &known):
		answer["error"] = known
	case err != nil:
		answer["error"] = &refusal{otherErrorCode, err.Error(), nil}
	default:
		answer["result"] = result
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(answer)
}
