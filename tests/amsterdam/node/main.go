// A development chain with the rules of the Amsterdam fork, which no released anvil has. It runs go-ethereum's own EVM,
// state transition, checks of transactions, gas estimator and access lists behind anvil's arguments, and answers those of
// anvil's methods that Hourglass Workflow calls, so that HOURGLASS_ANVIL can name it.
//
//	FORK       amsterdam (default) or osaka, from the first block on
//	GAS_LIMIT  of blocks; default 200,000,000
//
// It has no peers and no disk, keeps the newest state only and builds no tries. The base fee stays at 1 gwei.
package main

import (
	"flag"
	"fmt"
	"math/big"
	"net"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/ethereum/go-ethereum/common"
	"github.com/ethereum/go-ethereum/core/tracing"
	"github.com/ethereum/go-ethereum/core/types"
	"github.com/ethereum/go-ethereum/crypto"
	"github.com/ethereum/go-ethereum/params"
	"github.com/holiman/uint256"
)

const (
	defaultGasLimit = 200_000_000
	accountEther    = 1_000_000
)

// anvil's own, which everybody knows
var developmentKeys = []string{
	"ac0974bec39a17e36ba4a6b4d238ff944bacb478cbed5efcae784d7bf4f2ff80",
	"59c6995e998f97a5a0044966f0945389dc9e86dae88c7a8412f4603b6b78690d",
	"5de4111afa1a4b94908f83103eb1f1706367c2e68ca870fc3fb9a804cdab365a",
	"7c852118294e51e653712a81e05800f419141751be58f605c371e15141b007a6",
	"47e179ec197488593b187f80a00eb0da91f1b9d0b13f8733639f19c30a34926a",
	"8b3a350cf5c34c9194ca85829a2df0ec3153be0318b5e2d3348e872092edffba",
	"92db14e403b83dfe3df233f83dfa3a0d7096f21ca9b0d6d6b8d88b2b4ec1564e",
	"4bbbf85ce3377467afe5d46f804f221813b2bb87f24d81f60f1fcdbf7cbf4356",
	"dbda1821b80551c9d65939329250298aa3472ba22feea921c0cf5d620ea67b97",
	"2a871d0798f97d79848a013d4936a73bf4cc922c825d33c1cf7073dff6d409c6",
}

func main() {
	host := flag.String("host", "127.0.0.1", "")
	port := flag.Int("port", 0, "")
	chainID := flag.Int64("chain-id", 31_337, "")
	blockTime := flag.Float64("block-time", 0, "")
	flag.Bool("mixed-mining", false, "always so: blocks come with transactions, too")
	flag.String("cache-path", "", "ignored: no state is written to disk")
	flag.String("network", "", "ignored: a rehearsal's second chain gets the fork's rules too")
	flag.Uint64("max-persisted-states", 0, "ignored: no state is written to disk")
	timestamp := flag.Int64("timestamp", 0, "")
	flag.Parse()

	listener, err := net.Listen("tcp", net.JoinHostPort(*host, strconv.Itoa(*port)))
	if err != nil {
		fail(err)
	}
	chain, err := newChain(rules(*chainID), gasLimit(), *timestamp)
	if err != nil {
		fail(err)
	}
	if err := fund(chain); err != nil {
		fail(err)
	}
	// anvil's own form, which is read by whoever starts it.
	fmt.Println("Private Keys")
	for number, secret := range developmentKeys {
		fmt.Printf("(%d) 0x%s\n", number, secret)
	}
	fmt.Printf("Listening on %s\n", listener.Addr())
	if *blockTime != 0 {
		go chain.mineEvery(time.Duration(*blockTime * float64(time.Second)))
	}
	fail(http.Serve(listener, chain))
}

func fail(err error) {
	fmt.Println(err)
	os.Exit(1)
}

func rules(chainID int64) *params.ChainConfig {
	config := *params.AllDevChainProtocolChanges
	config.ChainID, config.AmsterdamTime, config.BogotaTime = big.NewInt(chainID), new(uint64), nil
	if os.Getenv("FORK") == "osaka" {
		config.AmsterdamTime = nil
	}
	return &config
}

func gasLimit() uint64 {
	if limit, err := strconv.ParseUint(os.Getenv("GAS_LIMIT"), 10, 64); err == nil {
		return limit
	}
	return defaultGasLimit
}

func fund(chain *chain) error {
	wei := uint256.MustFromBig(new(big.Int).Mul(big.NewInt(accountEther), big.NewInt(params.Ether)))
	for _, secret := range developmentKeys {
		key, err := crypto.HexToECDSA(secret)
		if err != nil {
			return err
		}
		chain.setBalance(crypto.PubkeyToAddress(key.PublicKey), wei)
	}
	return nil
}

func (c *chain) setBalance(who common.Address, wei *uint256.Int) {
	c.state.SetBalance(who, wei, tracing.BalanceChangeUnspecified)
	header := c.head().header
	c.state.Finalise(c.config.Rules(header.Number, true, header.Time))
}

func (c *chain) setCode(who common.Address, code []byte) {
	c.state.SetCode(who, code, tracing.CodeChangeUnspecified)
	header := c.head().header
	c.state.Finalise(c.config.Rules(header.Number, true, header.Time))
}

func (c *chain) setStorage(who common.Address, slot, value common.Hash) {
	c.state.SetState(who, slot, value)
	header := c.head().header
	c.state.Finalise(c.config.Rules(header.Number, true, header.Time))
}

// sender is who signed a transaction that was checked when it came.
func (c *chain) sender(tx *types.Transaction) common.Address {
	from, _ := types.Sender(types.LatestSigner(c.config), tx)
	return from
}
