package workflow

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"log"
	"math/big"
	"math/rand"
	"os"
	"reflect"
	"strings"
	"testing"
)

type request struct{ TaskId, Payload []byte }

func (r *request) GetTaskId() []byte  { return r.TaskId }
func (r *request) GetPayload() []byte { return r.Payload }

type response struct{ TaskId, Result []byte }

type echoWorker struct{ calls int }

func (w *echoWorker) ValidateTask(*request) error { w.calls++; return nil }
func (w *echoWorker) HandleTask(r *request) (*response, error) {
	w.calls++
	return &response{r.TaskId, r.Payload}, nil
}

// vector returns the phase that tests/unit/agent/test_phase_json.py compares with the agent's output.
func vector(t *testing.T) (*request, *WorkflowTask) {
	t.Helper()
	payload, err := os.ReadFile("testdata/phase.json")
	var task WorkflowTask
	if err := errors.Join(err, json.Unmarshal(payload, &task)); err != nil {
		t.Fatal(err)
	}
	return &request{[]byte(task.TaskID), payload}, &task
}

func TestStructHoldsEveryFieldThatTheAgentSends(t *testing.T) {
	phase, task := vector(t)
	encoded, err := json.Marshal(task)
	var sent, held any
	if err := errors.Join(err, json.Unmarshal(phase.Payload, &sent), json.Unmarshal(encoded, &held)); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(sent, held) {
		t.Errorf("sent %v, held %v", sent, held)
	}
}

func TestOrdinaryTaskFailsToUnmarshalAndReachesTheWorker(t *testing.T) {
	for _, payload := range []string{
		"", "null", "4", "[]", "{}", `"text"`, "\x00\xff", `{"number":4}`, `{"payload":"aGk=","name":"a"}`,
		`{"phase_name":"a"}`, `{"HOURGLASS_PHASE":1}`, `{"a":{"hourglass_phase":1}}`,
	} {
		var task WorkflowTask
		if json.Unmarshal([]byte(payload), &task) == nil || !reflect.DeepEqual(task, WorkflowTask{}) {
			t.Errorf("%q was read as %+v", payload, task)
		}
		tasks, plain := &echoWorker{}, &request{[]byte("0x01"), []byte(payload)}
		worker := WithPhases(tasks, nil)
		got, err := worker.HandleTask(plain)
		if errors.Join(err, worker.ValidateTask(plain)) != nil || string(got.Result) != payload || tasks.calls != 2 {
			t.Errorf("%q gave %v, %v after %d calls", payload, got, err, tasks.calls)
		}
	}
}

func TestPhaseReachesOnlyItsHandler(t *testing.T) {
	phase, task := vector(t)
	tasks := &echoWorker{}
	worker := WithPhases(tasks, Definitions{strings.ToUpper(task.DefinitionHash): {
		"Prix en €": func(task *WorkflowTask) ([]byte, error) { return Tick(task.Payload, true), nil },
	}})
	got, err := worker.HandleTask(phase)
	want := &response{phase.TaskId, []byte("\x01payload")}
	if errors.Join(err, worker.ValidateTask(phase)) != nil || !reflect.DeepEqual(got, want) || tasks.calls != 0 {
		t.Errorf("got %v, %v after %d task calls", got, err, tasks.calls)
	}
}

func TestRejectedRequestReachesNoHandler(t *testing.T) {
	phase, task := vector(t)
	changed := func(old, replacement string) *request {
		return &request{phase.TaskId, bytes.Replace(phase.Payload, []byte(old), []byte(replacement), 1)}
	}
	for message, rejected := range map[string]*request{
		"imitates a phase":       {[]byte("0x01"), phase.Payload},
		"performer.phase_format": {phase.TaskId, []byte(binaryPrefix + "\x01")},
		"version 2 is unknown":   changed(`phase":1`, `phase":2`),
		"definition 0xeedd":      changed("0xdddd", "0xeedd"),
		"has no handler":         changed("Prix", "Preis"),
		"cannot unmarshal":       changed(`"tick":2`, `"tick":-2`),
		"it needs task_id":       {nil, []byte(`{"hourglass_phase":1}`)},
	} {
		tasks := &echoWorker{}
		worker := WithPhases(tasks, Definitions{task.DefinitionHash: {
			task.PhaseName: func(*WorkflowTask) ([]byte, error) { tasks.calls++; return nil, nil },
		}})
		_, handled := worker.HandleTask(rejected)
		for _, err := range []error{worker.ValidateTask(rejected), handled} {
			if err == nil || !strings.Contains(err.Error(), message) || tasks.calls != 0 {
				t.Errorf("expected %q, got %v after %d calls", message, err, tasks.calls)
			}
		}
	}
}

func TestResultMustBeATickExactlyInAContinuousPhase(t *testing.T) {
	phase, task := vector(t)
	price, _ := Int(big.NewInt(5200))
	negative, _ := Int(big.NewInt(-1))
	text := []byte(strings.Repeat("a", wordBytes-1))
	for name, each := range map[string]struct {
		phaseType string
		result    []byte
		isValid   bool
	}{
		"tick":                    {"CONTINUOUS", Tick(price, true), true},
		"tick of 31 bytes":        {"CONTINUOUS", Tick(price[1:], false), true},
		"empty tick":              {"CONTINUOUS", Tick(nil, false), true},
		"copied tick":             {"CONTINUOUS", bytes.Clone(Tick(price, false)), true},
		"own flag before a text":  {"CONTINUOUS", append([]byte{0}, text...), true},
		"bare number":             {"CONTINUOUS", price, false},
		"bare negative number":    {"CONTINUOUS", negative, false},
		"bare struct":             {"CONTINUOUS", bytes.Repeat(price, 2), false},
		"bare text":               {"CONTINUOUS", text, false},
		"nothing":                 {"CONTINUOUS", nil, false},
		"number in another phase": {"COORDINATION", price, true},
		"empty result":            {"IMMEDIATE", nil, true},
		"value of a tick":         {"IMMEDIATE", Tick(price, false)[1:], true},
		"tick in another phase":   {"COORDINATION", Tick(price, false), false},
	} {
		worker := WithPhases(&echoWorker{}, Definitions{task.DefinitionHash: {
			task.PhaseName: func(*WorkflowTask) ([]byte, error) { return each.result, nil },
		}})
		payload := bytes.Replace(phase.Payload, []byte("CONTINUOUS"), []byte(each.phaseType), 1)
		got, err := worker.HandleTask(&request{phase.TaskId, payload})
		if (err == nil) != each.isValid || err == nil && !bytes.Equal(got.Result, each.result) {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
	}
}

func TestPanicInAHandlerBecomesAnError(t *testing.T) {
	log.SetOutput(io.Discard)
	defer log.SetOutput(os.Stderr)
	phase, task := vector(t)
	worker := WithPhases(&echoWorker{}, Definitions{task.DefinitionHash: {
		task.PhaseName: func(*WorkflowTask) ([]byte, error) { panic("secret") },
	}})
	if got, err := worker.HandleTask(phase); got != nil || err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestEmptyResultDiffersFromAMissingResult(t *testing.T) {
	_, task := vector(t)
	for name, exists := range map[string]bool{"empty": true, "skipped": false, "misspelt": false} {
		if _, err := task.Result(name); (err == nil) != exists {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestIntAcceptsExactlyTheRangeOfInt256(t *testing.T) {
	limit, one := new(big.Int).Lsh(big.NewInt(1), 255), big.NewInt(1)
	lowest := new(big.Int).Neg(limit)
	for _, value := range []*big.Int{lowest, big.NewInt(-1), new(big.Int), new(big.Int).Sub(limit, one)} {
		word, _ := Int(value)
		if got, err := DecodeInt(word); err != nil || got.Cmp(value) != 0 {
			t.Errorf("%v came back as %v, %v", value, got, err)
		}
	}
	for _, value := range []*big.Int{limit, new(big.Int).Sub(lowest, one), modulus} {
		if _, err := Int(value); err == nil {
			t.Errorf("%v was encoded", value)
		}
	}
	if _, err := DecodeInt(make([]byte, 33)); err == nil {
		t.Error("33 bytes were decoded")
	}
}

func TestTextMustBeUTF8(t *testing.T) {
	if got, err := Text("€"); err != nil || string(got) != "€" {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := Text("\xff"); err == nil {
		t.Error("invalid UTF-8 was encoded")
	}
}

func TestSeriesFromPythonKeepsItsTickNumbers(t *testing.T) {
	_, task := vector(t)
	first, _ := Int(big.NewInt(-5))
	want := Series{Ticks: 3, Stopped: true, Values: []TickValue{{1, first}, {3, []byte("text")}}}
	if got, err := DecodeSeries(task.Dependencies[0].Result); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestDamagedSeriesFailsWithoutAPanic(t *testing.T) {
	_, task := vector(t)
	encoded := task.Dependencies[0].Result
	// The last value has four bytes, and the rest of its word is padding.
	for length := range len(encoded) - wordBytes + 4 {
		if _, err := DecodeSeries(encoded[:length:length]); err == nil {
			t.Errorf("%d bytes were decoded", length)
		}
	}
	random := rand.New(rand.NewSource(1))
	for range 5_000 {
		damaged := bytes.Clone(encoded)
		damaged[random.Intn(len(damaged)/wordBytes)*wordBytes+31-random.Intn(3)] = byte(random.Intn(256))
		if series, err := DecodeSeries(damaged); err == nil && (len(series.Values) != 2 || series.Values[1].Tick > series.Ticks) {
			t.Errorf("%x was decoded as %+v", damaged, series)
		}
	}
}
