package workflow

import (
	"bytes"
	"fmt"
	"unicode/utf8"
)

// Tick encodes one observation of a CONTINUOUS phase. With stop, the operator votes to end the series at this tick.
// A handler must return the tick itself, not a copy.
func Tick(value []byte, stop bool) []byte {
	flag := byte(0)
	if stop {
		flag = 1
	}
	length := 1 + len(value)
	marked := bytes.Join([][]byte{{flag}, value, tickMark(length)}, nil)
	return marked[:length]
}

// tickMark follows a tick in its slice's spare capacity, and is never sent. The bytes alone cannot identify a tick,
// because a small Int begins with zero too, and a type of its own would break the signature of every Handler.
func tickMark(length int) []byte {
	return fmt.Appendf(nil, "\xffhourglass tick of %d bytes", length)
}

// checkEncoding fails if the agent would misread a result, because it has or lacks the stop flag of a [Tick].
func checkEncoding(task *WorkflowTask, result []byte) error {
	isTick := bytes.HasPrefix(result[len(result):cap(result)], tickMark(len(result)))
	switch isContinuous := task.PhaseType == "CONTINUOUS"; {
	case isTick && !isContinuous:
		return fmt.Errorf("phase %q is %s, but its handler returned a Tick: return the value without workflow.Tick", task.PhaseName, task.PhaseType)
	case isContinuous && !isTick && !resemblesTick(result):
		return fmt.Errorf("phase %q is CONTINUOUS, but its handler returned %d bytes that are not a Tick: return workflow.Tick(value, false)", task.PhaseName, len(result))
	}
	return nil
}

// resemblesTick accepts a tick that a handler has copied or encoded itself. Whole words are an ABI value without a
// flag, unless they are a flag and a text.
func resemblesTick(result []byte) bool {
	if len(result) == 0 || result[0] > 1 {
		return false
	}
	value := result[1:]
	return len(result)%wordBytes != 0 || utf8.Valid(value) && !bytes.Contains(value, []byte{0})
}
