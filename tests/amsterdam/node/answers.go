package main

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/ethereum/go-ethereum/common"
	"github.com/ethereum/go-ethereum/common/hexutil"
	"github.com/ethereum/go-ethereum/core/types"
)

// fields are a value's own JSON, to add to.
func fields(value any) map[string]any {
	found := map[string]any{}
	encoded, _ := json.Marshal(value)
	_ = json.Unmarshal(encoded, &found)
	return found
}

func (m *mined) transaction() map[string]any {
	found := fields(m.tx)
	found["from"], found["blockHash"] = m.from, m.receipt.BlockHash
	found["blockNumber"] = (*hexutil.Big)(m.receipt.BlockNumber)
	found["transactionIndex"] = hexutil.Uint(m.receipt.TransactionIndex)
	return found
}

func (m *mined) answer() map[string]any {
	found := fields(m.receipt)
	found["from"], found["to"] = m.from, m.tx.To()
	if m.tx.To() != nil {
		found["contractAddress"] = nil
	}
	if m.receipt.Logs == nil {
		found["logs"] = []any{}
	}
	return found
}

// trace has the form of prestateTracer's differences, but tells new slots alone.
func (m *mined) trace() map[string]any {
	after := map[common.Address]any{}
	for who, values := range m.created {
		after[who] = map[string]any{"storage": values}
	}
	return map[string]any{"pre": map[string]any{}, "post": after}
}

func (b *block) answer(withTransactions bool) map[string]any {
	found := fields(b.header)
	txs, used := []any{}, uint64(0)
	for _, done := range b.txs {
		used += done.receipt.GasUsed
		if withTransactions {
			txs = append(txs, done.transaction())
		} else {
			txs = append(txs, done.tx.Hash())
		}
	}
	found["hash"], found["transactions"], found["gasUsed"] = b.hash, txs, hexutil.Uint64(used)
	found["size"], found["uncles"], found["withdrawals"] = hexutil.Uint64(0), []any{}, []any{}
	return found
}

// ── Logs ─────────────────────────────────────────────────────────────────────────────────────────────

// oneOrMany reads what a filter gives as a text or a list of them; none: anything matches.
func oneOrMany(raw json.RawMessage) []string {
	var one string
	var many []string
	if json.Unmarshal(raw, &one) == nil && one != "" {
		many = []string{one}
	} else {
		_ = json.Unmarshal(raw, &many)
	}
	for index := range many {
		many[index] = strings.ToLower(many[index])
	}
	return many
}

type filter struct {
	FromBlock, ToBlock string
	BlockHash          *common.Hash
	Address            json.RawMessage
	Topics             []json.RawMessage
}

func (f *filter) matches(log *types.Log) bool {
	if from := oneOrMany(f.Address); len(from) != 0 && !slices.Contains(from, strings.ToLower(log.Address.Hex())) {
		return false
	}
	for index, wanted := range f.Topics {
		topics := oneOrMany(wanted)
		if len(topics) != 0 && (index >= len(log.Topics) || !slices.Contains(topics, log.Topics[index].Hex())) {
			return false
		}
	}
	return true
}

func (c *chain) logs(raw json.RawMessage) (any, error) {
	var asked filter
	if err := json.Unmarshal(raw, &asked); err != nil {
		return nil, err
	}
	first, last := c.blockNumber(asked.FromBlock), min(c.blockNumber(asked.ToBlock), uint64(len(c.blocks)-1))
	if asked.BlockHash != nil {
		first, last = 0, uint64(len(c.blocks)-1)
	}
	found := []*types.Log{}
	for number := first; number <= last; number++ {
		if asked.BlockHash != nil && c.blocks[number].hash != *asked.BlockHash {
			continue
		}
		for _, done := range c.blocks[number].txs {
			for _, log := range done.receipt.Logs {
				if asked.matches(log) {
					found = append(found, log)
				}
			}
		}
	}
	return found, nil
}
