package workflow

import (
	"errors"
	"fmt"
	"math/big"
	"unicode/utf8"
)

const wordBytes = 32

var (
	modulus = new(big.Int).Lsh(big.NewInt(1), 8*wordBytes)

	errNotSeries = errors.New("the result is not a series: expected the result of a CONTINUOUS phase that is not a stream")
)

// Int encodes an int256, which the numeric reducers and price conditions read. It fails if the value does not fit.
func Int(value *big.Int) ([]byte, error) {
	word := new(big.Int).Mod(value, modulus).FillBytes(make([]byte, wordBytes))
	if signed(word).Cmp(value) != 0 {
		return nil, fmt.Errorf("an integer of %d bits does not fit in an int256", value.BitLen())
	}
	return word, nil
}

// DecodeInt decodes a result that [Int] encoded.
func DecodeInt(data []byte) (*big.Int, error) {
	if len(data) != wordBytes {
		return nil, fmt.Errorf("an integer result must have %d bytes, not %d", wordBytes, len(data))
	}
	return signed(data), nil
}

func signed(word []byte) *big.Int {
	value := new(big.Int).SetBytes(word)
	if word[0] >= 0x80 {
		value.Sub(value, modulus)
	}
	return value
}

// Text encodes a text result. It fails unless the text is valid UTF-8.
func Text(text string) ([]byte, error) {
	if !utf8.ValidString(text) {
		return nil, fmt.Errorf("the text %.40q is not valid UTF-8", text)
	}
	return []byte(text), nil
}

// Series is the result of a CONTINUOUS phase.
type Series struct {
	// Ticks counts missed ticks too.
	Ticks uint32
	// Stopped is true if the operators ended the series early.
	Stopped bool
	// Values holds the certified ticks in order. Missed ticks are absent, so it may be empty.
	Values []TickValue
}

// TickValue is the certified value of one tick.
type TickValue struct {
	Tick  uint32
	Value []byte
}

// DecodeSeries decodes the result of a CONTINUOUS dependency, which is
// abi.encode(uint32 ticks, uint32 count, bool stopped, uint256 bitmap, bytes[] values).
func DecodeSeries(data []byte) (Series, error) {
	const maxTicks, arrayStart, offsetsStart = 8 * wordBytes, 5 * wordBytes, 6 * wordBytes
	if len(data) < offsetsStart {
		return Series{}, errNotSeries
	}
	isValid := true
	// number reads the word at a position. A word that is absent or above the limit makes the series invalid.
	number := func(position, limit int) int {
		if position+wordBytes <= len(data) {
			value := new(big.Int).SetBytes(data[position : position+wordBytes])
			if value.Cmp(big.NewInt(int64(limit))) <= 0 {
				return int(value.Int64())
			}
		}
		isValid = false
		return 0
	}
	series := Series{Ticks: uint32(number(0, maxTicks)), Stopped: number(2*wordBytes, 1) == 1}
	count := number(wordBytes, maxTicks)
	bitmap := new(big.Int).SetBytes(data[3*wordBytes : 4*wordBytes])
	for bit := range bitmap.BitLen() {
		if bitmap.Bit(bit) == 0 {
			continue
		}
		start := offsetsStart + number(offsetsStart+len(series.Values)*wordBytes, len(data)) + wordBytes
		end := start + number(start-wordBytes, len(data)-start)
		if !isValid {
			return Series{}, errNotSeries
		}
		series.Values = append(series.Values, TickValue{Tick: uint32(bit + 1), Value: data[start:end:end]})
	}
	hasArray := number(4*wordBytes, arrayStart) == arrayStart && number(arrayStart, maxTicks) == count
	if !isValid || !hasArray || len(series.Values) != count || bitmap.BitLen() > int(series.Ticks) {
		return Series{}, errNotSeries
	}
	return series, nil
}
