package workflow

import (
	"errors"
	"fmt"
	"log"
	"reflect"
	"runtime/debug"
	"strings"
)

// Handler returns a phase's encoded result or observation. For a CONTINUOUS phase, it returns a [Tick].
// Calls are concurrent and may be repeated. The text of an error is published in the agent's refusal.
type Handler func(*WorkflowTask) ([]byte, error)

// Definitions holds the handlers by definition hash, and then by phase name.
// Anyone may register a workflow with the same names, so only the hash identifies yours.
type Definitions map[string]map[string]Handler

// Request is satisfied by the *TaskRequest of any stubs of the performer protocol.
type Request interface {
	GetTaskId() []byte
	GetPayload() []byte
}

// Worker is a Hourglass task worker. Resp is the TaskResponse of its stubs.
type Worker[Req Request, Resp any] interface {
	ValidateTask(Req) error
	HandleTask(Req) (*Resp, error)
}

// WithPhases returns a worker that runs phases with the given handlers, and passes only TaskMailbox tasks to tasks:
//
//	w := workflow.WithPhases(NewTaskWorker(l), workflow.Definitions{
//		"0x20da…": {"Price Monitoring": monitor},
//	})
//
// The worker rejects phases that definitions does not list, and tasks that imitate a phase.
func WithPhases[Req Request, Resp any](tasks Worker[Req, Resp], definitions Definitions) Worker[Req, Resp] {
	lowercase := Definitions{}
	for hash, handlers := range definitions {
		lowercase[strings.ToLower(hash)] = handlers
	}
	return router[Req, Resp]{tasks, lowercase}
}

type router[Req Request, Resp any] struct {
	tasks       Worker[Req, Resp]
	definitions Definitions
}

func (r router[Req, Resp]) ValidateTask(request Req) error {
	task, err := Parse(request.GetTaskId(), request.GetPayload())
	if errors.Is(err, ErrNotPhase) {
		return r.tasks.ValidateTask(request)
	}
	if err == nil {
		_, err = r.definitions.handler(task)
	}
	return err
}

func (r router[Req, Resp]) HandleTask(request Req) (*Resp, error) {
	task, err := Parse(request.GetTaskId(), request.GetPayload())
	if errors.Is(err, ErrNotPhase) {
		return r.tasks.HandleTask(request)
	}
	if err != nil {
		return nil, err
	}
	result, err := r.definitions.run(task)
	if err != nil {
		return nil, err
	}
	// Type parameters cannot name fields. Importing the stubs instead would bind this package to their licence.
	response := new(Resp)
	fields := reflect.ValueOf(response).Elem()
	fields.FieldByName("TaskId").SetBytes(request.GetTaskId())
	fields.FieldByName("Result").SetBytes(result)
	return response, nil
}

func (d Definitions) handler(task *WorkflowTask) (Handler, error) {
	handlers, isListed := d[task.DefinitionHash]
	if !isListed {
		return nil, fmt.Errorf("definition %s is unknown: if it is yours, add it to workflow.Definitions in the performer's main()", task.DefinitionHash)
	}
	if handlers[task.PhaseName] == nil {
		return nil, fmt.Errorf("phase %q has no handler: add one to workflow.Definitions under %s", task.PhaseName, task.DefinitionHash)
	}
	return handlers[task.PhaseName], nil
}

func (d Definitions) run(task *WorkflowTask) (result []byte, err error) {
	handler, err := d.handler(task)
	if err != nil {
		return nil, err
	}
	// Hourglass's server does not recover, so one execution's payload could end every call in flight.
	defer func() {
		if cause := recover(); cause != nil {
			log.Printf("phase %q panicked: %v\n%s", task.PhaseName, cause, debug.Stack())
			result, err = nil, fmt.Errorf("the handler of phase %q panicked: see the performer's log", task.PhaseName)
		}
	}()
	if result, err = handler(task); err != nil {
		return nil, err
	}
	return result, checkEncoding(task, result)
}
