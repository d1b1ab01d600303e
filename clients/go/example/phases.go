package main

import (
	"errors"
	"fmt"
	"math/big"
	"strconv"

	"hourglass-workflow/workflow"
)

// The hash is that of "price-oracle" in examples/existing_project. Any change to the definition changes it.
var definitions = workflow.Definitions{
	"0x20dafe7be4fc63725580bf02d09dd3831be4cc5cc114d33e739ef4a1cabecab1": {
		"Price Monitoring":       monitor,
		"Deviation Coordination": agree,
		"Price Update Execution": update,
	},
}

const alertPrice = 5_000

// monitor observes the price at each tick, and votes to end the series once the price is above alertPrice.
func monitor(task *workflow.WorkflowTask) ([]byte, error) {
	price, err := currentPrice(task)
	if err != nil {
		return nil, err
	}
	value, err := workflow.Int(big.NewInt(price))
	return workflow.Tick(value, price > alertPrice), err
}

// agree observes the series' latest price. The agents then take the stake-weighted median.
func agree(task *workflow.WorkflowTask) ([]byte, error) {
	result, err := task.Result("Price Monitoring")
	if err != nil {
		return nil, err
	}
	series, err := workflow.DecodeSeries(result)
	if err != nil {
		return nil, err
	}
	if len(series.Values) == 0 {
		return nil, errors.New("the series has no price, because every tick was missed")
	}
	return series.Values[len(series.Values)-1].Value, nil
}

// update returns the agreed price. The agents call it only if the phase's condition holds.
func update(task *workflow.WorkflowTask) ([]byte, error) {
	return task.Result("Deviation Coordination")
}

// currentPrice reads the price from the execution's payload, so whoever starts the execution chooses it.
// A real oracle queries its own price source here.
func currentPrice(task *workflow.WorkflowTask) (int64, error) {
	price, err := strconv.ParseInt(string(task.Payload), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("the execution's payload is %.40q, expected a price in whole dollars such as 5200", task.Payload)
	}
	return price, nil
}
