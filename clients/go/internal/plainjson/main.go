// Plainjson decodes payloads as a hand-written performer does, for the differential test of the agent's task filter.
// It reads a JSON array of base64 payloads, and prints for each whether encoding/json filled a field of a phase.
package main

import (
	"bytes"
	"encoding/json"
	"log"
	"os"
)

// Raw fields accept a value of any type, so they are filled whenever a typed field would be.
type phase struct {
	Version        json.RawMessage `json:"hourglass_phase"`
	DefinitionHash json.RawMessage `json:"definition_hash"`
	ExecutionID    json.RawMessage `json:"execution_id"`
	PhaseIndex     json.RawMessage `json:"phase_index"`
	PhaseName      json.RawMessage `json:"phase_name"`
	PhaseType      json.RawMessage `json:"phase_type"`
	// A value of another type makes the decoder fail after it has filled the other fields.
	Tick uint32 `json:"tick"`
}

func fillsField(payload []byte) bool {
	var p phase
	_ = json.Unmarshal(payload, &p)
	// Unlike Unmarshal, a Decoder accepts trailing data and further values.
	for decoder := json.NewDecoder(bytes.NewReader(payload)); decoder.Decode(&p) == nil; {
	}
	return len(p.Version)+len(p.DefinitionHash)+len(p.ExecutionID)+len(p.PhaseIndex)+len(p.PhaseName)+len(p.PhaseType) > 0
}

func main() {
	var payloads [][]byte
	if err := json.NewDecoder(os.Stdin).Decode(&payloads); err != nil {
		log.Fatal(err)
	}
	filled := make([]bool, len(payloads))
	for i, payload := range payloads {
		filled[i] = fillsField(payload)
	}
	if err := json.NewEncoder(os.Stdout).Encode(filled); err != nil {
		log.Fatal(err)
	}
}
