// The example is a performer that squares numbers for TaskMailbox tasks, and runs the workflow "price-oracle".
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/big"
	"net"

	performerV1 "hourglass-workflow/example/performer"
	"hourglass-workflow/workflow"
)

// TaskWorker handles TaskMailbox tasks such as {"number":4}. It has no code for phases.
type TaskWorker struct{}

func NewTaskWorker() *TaskWorker { return &TaskWorker{} }

func (tw *TaskWorker) ValidateTask(t *performerV1.TaskRequest) error {
	_, err := parseNumber(t.Payload)
	return err
}

func (tw *TaskWorker) HandleTask(t *performerV1.TaskRequest) (*performerV1.TaskResponse, error) {
	number, err := parseNumber(t.Payload)
	if err != nil {
		return nil, err
	}
	square := new(big.Int).Mul(number, number)
	return &performerV1.TaskResponse{TaskId: t.TaskId, Result: []byte(square.String())}, nil
}

func parseNumber(payload []byte) (*big.Int, error) {
	var task struct{ Number *int64 }
	if err := json.Unmarshal(payload, &task); err != nil || task.Number == nil {
		return nil, fmt.Errorf(`the payload is %.40q, expected JSON such as {"number":4}`, payload)
	}
	return big.NewInt(*task.Number), nil
}

func main() {
	host := flag.String("host", "127.0.0.1", "the interface to listen on; use 0.0.0.0 in a container")
	port := flag.String("port", "8080", "the port to listen on")
	flag.Parse()

	w := workflow.WithPhases(NewTaskWorker(), definitions)

	log.Fatal(performerV1.Serve(net.JoinHostPort(*host, *port), w))
}
