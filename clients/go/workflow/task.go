// Package workflow lets a Hourglass performer serve workflow phases beside its TaskMailbox tasks.
//
// Set performer.phase_format to json on each agent, and wrap the worker with [WithPhases].
// The package depends only on the standard library.
package workflow

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
)

// Version is the version of the JSON form that this package reads.
const Version = 1

const binaryPrefix = "\xffHGPHASE"

// ErrNotPhase reports a payload that is an ordinary TaskMailbox task.
var ErrNotPhase = errors.New("the payload is not a workflow phase")

// WorkflowTask holds the inputs of a phase, or of one tick of a CONTINUOUS phase.
// Hashes and addresses are 0x and lowercase hex digits.
type WorkflowTask struct {
	Version        int    `json:"hourglass_phase"`
	TaskID         string `json:"task_id"`
	DefinitionHash string `json:"definition_hash"`
	ExecutionID    string `json:"execution_id"`
	PhaseIndex     uint32 `json:"phase_index"`
	PhaseName      string `json:"phase_name"`
	// PhaseType is IMMEDIATE, COORDINATION, CONTINUOUS, CONDITIONAL or AGGREGATION.
	PhaseType string `json:"phase_type"`
	// Attempt starts at 1.
	Attempt uint32 `json:"attempt"`
	// Tick starts at 1 in a CONTINUOUS phase, and is 0 in other phases.
	Tick uint32 `json:"tick"`
	// Deadline is the block timestamp at which the phase or tick closes.
	Deadline uint64 `json:"deadline"`
	// Operator differs between agents, so a deterministic result must not depend on it.
	Operator string `json:"operator"`
	// Payload is chosen by the account that starts the execution.
	Payload      []byte       `json:"payload"`
	Dependencies []Dependency `json:"dependencies"`
	// TriggerData is nil unless a trigger source triggered the phase.
	TriggerData []byte `json:"trigger_data"`
	// Metadata comes from the phase's on-chain definition.
	Metadata []byte `json:"metadata"`
}

// Dependency is an earlier phase whose result the current phase receives.
type Dependency struct {
	Index uint32 `json:"index"`
	Name  string `json:"name"`
	// Result is nil if the phase has no result, for example because it was skipped.
	Result []byte `json:"result"`
}

// UnmarshalJSON decodes a phase. For any other JSON it fails and leaves the task unchanged.
// It cannot compare TaskID with the request's ID, so prefer [Parse].
func (t *WorkflowTask) UnmarshalJSON(data []byte) error {
	// A map matches the key exactly, whereas a struct would ignore its case.
	var keys map[string]json.RawMessage
	if json.Unmarshal(data, &keys) != nil || keys["hourglass_phase"] == nil {
		return ErrNotPhase
	}
	if version := string(keys["hourglass_phase"]); version != fmt.Sprint(Version) {
		return fmt.Errorf("phase format version %.20s is unknown, expected %d: update the workflow package", version, Version)
	}
	type withoutMethods WorkflowTask
	var task withoutMethods
	if err := json.Unmarshal(data, &task); err != nil {
		return fmt.Errorf("the phase is malformed: %w", err)
	}
	if task.TaskID == "" || task.DefinitionHash == "" || task.ExecutionID == "" || task.PhaseType == "" {
		return errors.New("the phase is malformed: it needs task_id, definition_hash, execution_id and phase_type")
	}
	*t = WorkflowTask(task)
	return nil
}

// Parse returns the phase in a request, or [ErrNotPhase] for a TaskMailbox task.
// After any other error, the request must reach neither a task handler nor a phase handler.
func Parse(taskID, payload []byte) (*WorkflowTask, error) {
	if bytes.HasPrefix(payload, []byte(binaryPrefix)) {
		return nil, errors.New("the phase is in the binary form, expected JSON: set performer.phase_format to json in the agent's settings")
	}
	var task WorkflowTask
	if err := task.UnmarshalJSON(payload); err != nil {
		return nil, err
	}
	// A TaskMailbox task's ID is a hash that covers its payload, so that payload cannot contain the ID.
	if task.TaskID != string(taskID) {
		return nil, fmt.Errorf("task %.66s imitates a phase: its payload has another task_id", taskID)
	}
	return &task, nil
}

// Result returns the result of the named dependency. It fails if there is none.
func (t *WorkflowTask) Result(name string) ([]byte, error) {
	for _, dependency := range t.Dependencies {
		if dependency.Name != name {
			continue
		}
		if dependency.Result == nil {
			return nil, fmt.Errorf("dependency %q has no result", name)
		}
		return dependency.Result, nil
	}
	return nil, fmt.Errorf("phase %q does not depend on %q: check the name against the definition", t.PhaseName, name)
}
