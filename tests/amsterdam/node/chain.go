package main

import (
	"errors"
	"fmt"
	"math/big"
	"slices"
	"sync"
	"time"

	"github.com/ethereum/go-ethereum/common"
	"github.com/ethereum/go-ethereum/consensus"
	"github.com/ethereum/go-ethereum/core"
	"github.com/ethereum/go-ethereum/core/state"
	"github.com/ethereum/go-ethereum/core/tracing"
	"github.com/ethereum/go-ethereum/core/types"
	"github.com/ethereum/go-ethereum/core/vm"
	"github.com/ethereum/go-ethereum/params"
	"github.com/holiman/uint256"
)

// The contract factory that every chain has at the same address, as anvil has it from its first block:
// github.com/Arachnid/deterministic-deployment-proxy.
var (
	factory     = common.HexToAddress("0x4e59b44847b379578588920cA78FbF26c0B4956C")
	factoryCode = common.FromHex("0x7fffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffe03601600081602082378035828234f58015156039578182fd5b8082525050506014600cf3")
)

// A replacement must offer this much of what it replaces, in percent.
const leastRaise = 110

type mined struct {
	tx      *types.Transaction
	from    common.Address
	receipt *types.Receipt
	created slots
}

// slots are values by contract and place.
type slots map[common.Address]map[common.Hash]common.Hash

type block struct {
	header *types.Header
	hash   common.Hash
	txs    []*mined
}

type snapshot struct {
	state  *state.StateDB
	blocks int
}

// chain is all there is; mu guards it.
type chain struct {
	mu        sync.Mutex
	config    *params.ChainConfig
	gasLimit  uint64
	state     *state.StateDB
	blocks    []*block
	byHash    map[common.Hash]*mined
	pool      []*types.Transaction
	snapshots []snapshot
	automine  bool
	// ahead of this machine's clock, in seconds
	ahead int64
	// nextTime is the next block's timestamp, unless 0.
	nextTime uint64
	// baseFee is that of all new blocks, however full they are.
	baseFee uint64
}

func newChain(config *params.ChainConfig, gasLimit uint64, timestamp int64) (*chain, error) {
	empty, err := state.New(types.EmptyRootHash, state.NewDatabaseForTesting())
	if err != nil {
		return nil, err
	}
	empty.SetCode(factory, factoryCode, tracing.CodeChangeGenesis)
	c := &chain{config: config, gasLimit: gasLimit, state: empty, byHash: map[common.Hash]*mined{}, automine: true}
	c.baseFee = params.InitialBaseFee
	now := time.Now().Unix()
	if timestamp != 0 {
		c.ahead = timestamp - now
	}
	first := c.header(0, common.Hash{}, uint64(now+c.ahead))
	c.blocks = []*block{{header: first, hash: first.Hash()}}
	return c, nil
}

// ── What the engine asks of a chain ──────────────────────────────────────────────────────────────────

type author struct{ consensus.Engine }

func (author) Author(header *types.Header) (common.Address, error) { return header.Coinbase, nil }

func (c *chain) Engine() consensus.Engine     { return author{} }
func (c *chain) Config() *params.ChainConfig  { return c.config }
func (c *chain) CurrentHeader() *types.Header { return c.head().header }

func (c *chain) GetHeaderByNumber(number uint64) *types.Header {
	if number >= uint64(len(c.blocks)) {
		return nil
	}
	return c.blocks[number].header
}

func (c *chain) GetHeader(_ common.Hash, number uint64) *types.Header {
	return c.GetHeaderByNumber(number)
}

func (c *chain) GetHeaderByHash(hash common.Hash) *types.Header {
	if found := c.blockByHash(hash); found != nil {
		return found.header
	}
	return nil
}

func (c *chain) head() *block { return c.blocks[len(c.blocks)-1] }

func (c *chain) blockByHash(hash common.Hash) *block {
	for _, candidate := range slices.Backward(c.blocks) {
		if candidate.hash == hash {
			return candidate
		}
	}
	return nil
}

// ── Blocks ───────────────────────────────────────────────────────────────────────────────────────────

func (c *chain) header(number int64, parent common.Hash, timestamp uint64) *types.Header {
	zero, root := uint64(0), common.Hash{}
	header := &types.Header{
		ParentHash: parent, Number: big.NewInt(number), Time: timestamp, GasLimit: c.gasLimit, Difficulty: new(big.Int),
		BaseFee: new(big.Int).SetUint64(c.baseFee), UncleHash: types.EmptyUncleHash, TxHash: types.EmptyTxsHash,
		ReceiptHash: types.EmptyReceiptsHash, MixDigest: common.Hash{1}, WithdrawalsHash: &root,
		BlobGasUsed: &zero, ExcessBlobGas: &zero, ParentBeaconRoot: &root, RequestsHash: &root,
	}
	if c.config.AmsterdamTime != nil {
		slot := uint64(number)
		header.BlockAccessListHash, header.SlotNumber = &root, &slot
	}
	return header
}

func (c *chain) timestamp() uint64 {
	now := time.Now().Unix()
	if c.nextTime != 0 {
		c.ahead, c.nextTime = int64(c.nextTime)-now, 0
	}
	return max(uint64(now+c.ahead), c.head().header.Time)
}

func (c *chain) mineEvery(pause time.Duration) {
	for range time.Tick(pause) {
		c.mu.Lock()
		c.mine()
		c.mu.Unlock()
	}
}

// mine makes a block of what is in the pool and fits. A transaction that can't be mined any more is dropped.
func (c *chain) mine() {
	parent := c.head()
	header := c.header(int64(len(c.blocks)), parent.hash, c.timestamp())
	made := &block{header: header, hash: header.Hash()}
	gas := core.NewGasPool(header.GasLimit)
	// Each one that is mined may let another follow, whose nonce is the next.
	for again := true; again; {
		again = false
		var waiting []*types.Transaction
		for _, tx := range c.pool {
			from := c.sender(tx)
			if tx.Nonce() > c.state.GetNonce(from) {
				waiting = append(waiting, tx)
				continue
			}
			done, err := c.apply(made, tx, from, gas)
			switch {
			case err == nil:
				made.txs = append(made.txs, done)
				c.byHash[tx.Hash()] = done
				again = true
			case errors.Is(err, core.ErrGasLimitReached):
				waiting = append(waiting, tx)
			}
		}
		c.pool = waiting
	}
	c.blocks = append(c.blocks, made)
}

func (c *chain) apply(in *block, tx *types.Transaction, from common.Address, gas *core.GasPool) (*mined, error) {
	header := in.header
	message, err := core.TransactionToMessage(tx, types.MakeSigner(c.config, header.Number, header.Time), header.BaseFee)
	if err != nil {
		return nil, err
	}
	written := slots{}
	hooks := &tracing.Hooks{OnStorageChange: func(who common.Address, slot, before, _ common.Hash) {
		if written[who] == nil {
			written[who] = map[common.Hash]common.Hash{}
		}
		if _, again := written[who][slot]; !again {
			written[who][slot] = before
		}
	}}
	at := core.NewEVMBlockContext(header, c, nil)
	evm := vm.NewEVM(at, state.NewHookedState(c.state, hooks), c.config, vm.Config{Tracer: hooks})
	defer evm.Release()
	c.state.SetTxContext(tx.Hash(), len(in.txs), uint32(len(in.txs)+1))
	before := c.state.Snapshot()
	result, err := core.ApplyMessage(evm, message, gas)
	if err != nil {
		c.state.RevertToSnapshot(before)
		return nil, err
	}
	c.state.Finalise(evm.GetRules())
	receipt := core.MakeReceipt(result, c.state, tx, gas.CumulativeUsed(), nil)
	receipt.DeriveFields(types.LatestSigner(c.config), placeOf(in, tx, receipt))
	return &mined{tx, from, receipt, c.created(written)}, nil
}

// placeOf returns the position of a transaction that is about to join the block.
func placeOf(in *block, tx *types.Transaction, receipt *types.Receipt) types.DeriveReceiptContext {
	earlierLogs := 0
	for _, done := range in.txs {
		earlierLogs += len(done.receipt.Logs)
	}
	return types.DeriveReceiptContext{
		BlockHash: in.hash, BlockNumber: in.header.Number.Uint64(), BlockTime: in.header.Time,
		BaseFee: in.header.BaseFee, GasUsed: receipt.GasUsed, LogIndex: uint(earlierLogs),
		Tx: tx, TxIndex: uint(len(in.txs)),
	}
}

func (c *chain) created(written slots) slots {
	found := slots{}
	for who, values := range written {
		found[who] = map[common.Hash]common.Hash{}
		for slot, before := range values {
			if after := c.state.GetState(who, slot); before == (common.Hash{}) && after != before {
				found[who][slot] = after
			}
		}
	}
	return found
}

func (c *chain) takeSnapshot() int {
	c.snapshots = append(c.snapshots, snapshot{c.state.Copy(), len(c.blocks)})
	return len(c.snapshots)
}

func (c *chain) revertTo(number uint64) bool {
	if number == 0 || number > uint64(len(c.snapshots)) {
		return false
	}
	kept := c.snapshots[number-1]
	for _, dropped := range c.blocks[kept.blocks:] {
		for _, done := range dropped.txs {
			delete(c.byHash, done.tx.Hash())
		}
	}
	c.state, c.blocks, c.snapshots = kept.state, c.blocks[:kept.blocks], c.snapshots[:number-1]
	return true
}

// ── The pool ─────────────────────────────────────────────────────────────────────────────────────────

// send refuses in geth's words.
func (c *chain) send(tx *types.Transaction) (any, error) {
	from, err := types.Sender(types.LatestSigner(c.config), tx)
	if err != nil {
		return nil, err
	}
	isSame := func(other *types.Transaction) bool { return other.Hash() == tx.Hash() }
	if c.byHash[tx.Hash()] != nil || slices.ContainsFunc(c.pool, isSame) {
		return nil, errors.New("already known")
	}
	if next := c.state.GetNonce(from); tx.Nonce() < next {
		return nil, fmt.Errorf("nonce too low: next nonce %d, tx nonce %d", next, tx.Nonce())
	}
	if err := c.check(tx, from); err != nil {
		return nil, err
	}
	replaced := slices.IndexFunc(c.pool, func(other *types.Transaction) bool {
		return other.Nonce() == tx.Nonce() && c.sender(other) == from
	})
	if replaced >= 0 {
		least := new(big.Int).Mul(c.pool[replaced].GasFeeCap(), big.NewInt(leastRaise))
		if new(big.Int).Mul(tx.GasFeeCap(), big.NewInt(100)).Cmp(least) < 0 {
			return nil, errors.New("replacement transaction underpriced")
		}
		c.pool = slices.Delete(c.pool, replaced, replaced+1)
	}
	c.pool = append(c.pool, tx)
	if c.automine {
		c.mine()
	}
	return tx.Hash(), nil
}

// check refuses at once what could never be mined.
func (c *chain) check(tx *types.Transaction, from common.Address) error {
	header := c.head().header
	rules := c.config.Rules(header.Number, true, header.Time)
	if err := core.CheckGasLimitCap(tx.Gas(), rules); err != nil {
		return err
	}
	if tx.Gas() > c.gasLimit {
		return errors.New("exceeds block gas limit")
	}
	value := uint256.MustFromBig(tx.Value())
	floor, err := core.FloorDataGas(rules, from, tx.To(), value, tx.Data(), tx.AccessList())
	if err != nil {
		return err
	}
	if tx.Gas() < floor {
		return fmt.Errorf("%w: gas %d, minimum needed %d", core.ErrFloorDataGas, tx.Gas(), floor)
	}
	if tx.GasFeeCap().Cmp(header.BaseFee) < 0 {
		return errors.New("max fee per gas less than block base fee")
	}
	if c.state.GetBalance(from).ToBig().Cmp(tx.Cost()) < 0 {
		return core.ErrInsufficientFunds
	}
	return nil
}

// pendingNonce is the account's next one after what waits in the pool.
func (c *chain) pendingNonce(who common.Address) uint64 {
	var waiting []uint64
	for _, tx := range c.pool {
		if c.sender(tx) == who {
			waiting = append(waiting, tx.Nonce())
		}
	}
	next := c.state.GetNonce(who)
	for slices.Contains(waiting, next) {
		next++
	}
	return next
}
