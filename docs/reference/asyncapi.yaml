# Written by docs/generate.py from the code: change the code, then run `make docs`.
asyncapi: 3.0.0
info:
  title: 'Hourglass Workflow: the bus'
  version: '1'
  description: The messages that operators' agents and aggregators exchange over NATS. Operations are described
    from the agent's side; for an aggregator, swap send and receive. Each message is one msgpack map of at most
    1,048,576 bytes. A string with the format `binary` is a msgpack `bin`, and its length limits count bytes. See
    docs/protocol.md for the signed digests and the message order.
  license:
    name: MIT
defaultContentType: application/msgpack
channels:
  phase:
    address: phase.{set}.{execution}.{phase}
    description: The stream PHASES retains these messages for 24 hours.
    messages:
      phase_request:
        $ref: '#/components/messages/phase_request'
      report_request:
        $ref: '#/components/messages/report_request'
      handover_request:
        $ref: '#/components/messages/handover_request'
    parameters:
      set:
        $ref: '#/components/parameters/set'
      execution:
        $ref: '#/components/parameters/execution'
      phase:
        $ref: '#/components/parameters/phase'
  task:
    address: task.{set}.{task}
    description: The stream PHASES retains these messages for 24 hours.
    messages:
      phase_request:
        $ref: '#/components/messages/phase_request'
    parameters:
      set:
        $ref: '#/components/parameters/set'
      task:
        $ref: '#/components/parameters/task'
  propose:
    address: propose.{set}.{execution}.{phase}
    description: The stream PHASES retains these messages for 24 hours.
    messages:
      proposal:
        $ref: '#/components/messages/proposal'
      short_proposal:
        $ref: '#/components/messages/short_proposal'
    parameters:
      set:
        $ref: '#/components/parameters/set'
      execution:
        $ref: '#/components/parameters/execution'
      phase:
        $ref: '#/components/parameters/phase'
  tick:
    address: tick.{set}.{execution}.{phase}
    description: The stream PHASES retains these messages for 24 hours.
    messages:
      tick_certificate:
        $ref: '#/components/messages/tick_certificate'
    parameters:
      set:
        $ref: '#/components/parameters/set'
      execution:
        $ref: '#/components/parameters/execution'
      phase:
        $ref: '#/components/parameters/phase'
  series:
    address: series.{set}.{execution}.{phase}
    description: The stream PHASES retains these messages for 24 hours.
    messages:
      series_proposal:
        $ref: '#/components/messages/series_proposal'
    parameters:
      set:
        $ref: '#/components/parameters/set'
      execution:
        $ref: '#/components/parameters/execution'
      phase:
        $ref: '#/components/parameters/phase'
  observe:
    address: observe.{set}.{execution}.{phase}.{operator}
    description: The stream RESPONSES retains these messages for 24 hours.
    messages:
      observation:
        $ref: '#/components/messages/observation'
    parameters:
      set:
        $ref: '#/components/parameters/set'
      execution:
        $ref: '#/components/parameters/execution'
      phase:
        $ref: '#/components/parameters/phase'
      operator:
        $ref: '#/components/parameters/operator'
  attest:
    address: attest.{set}.{execution}.{phase}.{operator}
    description: The stream RESPONSES retains these messages for 24 hours.
    messages:
      attestation:
        $ref: '#/components/messages/attestation'
    parameters:
      set:
        $ref: '#/components/parameters/set'
      execution:
        $ref: '#/components/parameters/execution'
      phase:
        $ref: '#/components/parameters/phase'
      operator:
        $ref: '#/components/parameters/operator'
  refuse:
    address: refuse.{set}.{execution}.{phase}.{operator}
    description: The stream RESPONSES retains these messages for 24 hours.
    messages:
      refusal:
        $ref: '#/components/messages/refusal'
    parameters:
      set:
        $ref: '#/components/parameters/set'
      execution:
        $ref: '#/components/parameters/execution'
      phase:
        $ref: '#/components/parameters/phase'
      operator:
        $ref: '#/components/parameters/operator'
operations:
  phase:
    action: receive
    channel:
      $ref: '#/channels/phase'
    messages:
    - $ref: '#/channels/phase/messages/phase_request'
    - $ref: '#/channels/phase/messages/report_request'
    - $ref: '#/channels/phase/messages/handover_request'
  task:
    action: receive
    channel:
      $ref: '#/channels/task'
    messages:
    - $ref: '#/channels/task/messages/phase_request'
  propose:
    action: receive
    channel:
      $ref: '#/channels/propose'
    messages:
    - $ref: '#/channels/propose/messages/proposal'
    - $ref: '#/channels/propose/messages/short_proposal'
  tick:
    action: receive
    channel:
      $ref: '#/channels/tick'
    messages:
    - $ref: '#/channels/tick/messages/tick_certificate'
  series:
    action: receive
    channel:
      $ref: '#/channels/series'
    messages:
    - $ref: '#/channels/series/messages/series_proposal'
  observe:
    action: send
    channel:
      $ref: '#/channels/observe'
    messages:
    - $ref: '#/channels/observe/messages/observation'
  attest:
    action: send
    channel:
      $ref: '#/channels/attest'
    messages:
    - $ref: '#/channels/attest/messages/attestation'
  refuse:
    action: send
    channel:
      $ref: '#/channels/refuse'
    messages:
    - $ref: '#/channels/refuse/messages/refusal'
components:
  messages:
    phase_request:
      name: phase_request
      title: PhaseRequest
      summary: Asks agents to execute a phase attempt and respond. An agent that has already responded resends its
        response. The request carries the phase's inputs, which agents verify against the on-chain hash.
      headers:
        type: object
        properties:
          traceparent:
            type: string
            description: The sender's W3C Trace Context within the execution's trace. Optional and unverified.
      payload:
        type: object
        required:
        - v
        - t
        - b
        properties:
          v:
            const: 1
            description: The protocol version.
          t:
            const: phase_request
            description: The message type.
          b:
            type: object
            required:
            - slot
            - operator_set
            - reference_timestamp
            - inputs_hash
            - payload
            - dependency_results
            - wanted
            - aggregator
            properties:
              slot:
                allOf:
                - $ref: '#/components/schemas/observation_slot'
              operator_set:
                allOf:
                - $ref: '#/components/schemas/operator_set'
              reference_timestamp:
                allOf:
                - $ref: '#/components/schemas/uint32_field'
              inputs_hash:
                allOf:
                - $ref: '#/components/schemas/word'
                description: The hash of the phase's inputs. A task's inputs are hashed as if the task were a phase
                  without dependencies.
              payload:
                allOf:
                - $ref: '#/components/schemas/payload'
                description: The input of the execution (at most 8,192 bytes) or of the task (at most 131,072 bytes).
              dependency_results:
                allOf:
                - $ref: '#/components/schemas/dependency_results'
                description: The results of the phase's dependencies, in definition order. The result is nil for
                  a phase that ended without one.
              trigger_data:
                allOf:
                - $ref: '#/components/schemas/trigger_data'
                description: The data that a trigger source supplied when it triggered the phase.
              wanted:
                type: array
                items:
                  $ref: '#/components/schemas/address'
                maxItems: 1024
                description: The operators that should respond. An empty list means all operators.
              aggregator:
                allOf:
                - $ref: '#/components/schemas/address'
                description: The sending aggregator's address. It is unsigned, so agents use it only for logs and
                  to wait for a tick's leader.
              certified:
                allOf:
                - $ref: '#/components/schemas/phase_certificates'
                description: The unmined certificates that will start this phase, in submission order. The field
                  is present only in speculative requests, which are sent before the phase has started on-chain.
              round:
                oneOf:
                - $ref: '#/components/schemas/uint32_field'
                - type: 'null'
                description: The round in which agents should sign the result of a speculative request. The field
                  is present only after wrong predictions have used up earlier rounds. The default is the first
                  speculative round.
              outdated:
                oneOf:
                - type: array
                  items:
                    $ref: '#/components/schemas/address'
                  maxItems: 1024
                - type: 'null'
                description: The operators whose agents prevent a quorum, because they verify only observations
                  that are signed with account keys. The field is absent if the aggregator itself verifies no others.
                  It is used only for warnings.
              paced:
                oneOf:
                - $ref: '#/components/schemas/uint32_field'
                - type: 'null'
                description: 1 while the aggregator sheds ticks of this phase. Agents then begin the next tick only
                  when they are asked.
    report_request:
      name: report_request
      title: ReportRequest
      summary: Requests agents to sign a cross-chain report of a phase's result. The response is an attestation
        in the same slot.
      headers:
        type: object
        properties:
          traceparent:
            type: string
            description: The sender's W3C Trace Context within the execution's trace. Optional and unverified.
      payload:
        type: object
        required:
        - v
        - t
        - b
        properties:
          v:
            const: 1
            description: The protocol version.
          t:
            const: report_request
            description: The message type.
          b:
            type: object
            required:
            - slot
            - operator_set
            - chain_id
            - execution_id
            - phase_index
            - number
            - result
            - wanted
            - aggregator
            properties:
              slot:
                allOf:
                - $ref: '#/components/schemas/observation_slot'
                description: The slot in which the report is signed. The slot also identifies the operator table
                  that the destination chain uses.
              operator_set:
                allOf:
                - $ref: '#/components/schemas/operator_set'
              chain_id:
                type: integer
                minimum: 0
                maximum: 18446744073709551615
                description: The ID of the destination chain.
              execution_id:
                allOf:
                - $ref: '#/components/schemas/word'
              phase_index:
                allOf:
                - $ref: '#/components/schemas/uint32_field'
              number:
                type: integer
                minimum: 0
                maximum: 18446744073709551615
                description: The execution's sequence number, starting at 1. Agents verify it against the execution
                  ID.
              result:
                allOf:
                - $ref: '#/components/schemas/result'
                description: The phase's result. It is included because the chain may store only its hash.
              wanted:
                type: array
                items:
                  $ref: '#/components/schemas/address'
                maxItems: 1024
                description: The operators that should respond. An empty list means all operators.
              aggregator:
                allOf:
                - $ref: '#/components/schemas/address'
                description: The sending aggregator's address, used only for logs.
    handover_request:
      name: handover_request
      title: HandoverRequest
      summary: Requests agents to sign a later operator table for the destination chains. It is answered like a
        report.
      headers:
        type: object
        properties:
          traceparent:
            type: string
            description: The sender's W3C Trace Context within the execution's trace. Optional and unverified.
      payload:
        type: object
        required:
        - v
        - t
        - b
        properties:
          v:
            const: 1
            description: The protocol version.
          t:
            const: handover_request
            description: The message type.
          b:
            type: object
            required:
            - slot
            - operator_set
            - successor
            - wanted
            - aggregator
            properties:
              slot:
                allOf:
                - $ref: '#/components/schemas/observation_slot'
                description: A report's slot, which also identifies the table whose operators sign.
              operator_set:
                allOf:
                - $ref: '#/components/schemas/operator_set'
              successor:
                allOf:
                - $ref: '#/components/schemas/uint32_field'
                description: The timestamp of the table to sign. Agents read its contents from the stake chain.
              wanted:
                type: array
                items:
                  $ref: '#/components/schemas/address'
                maxItems: 1024
                description: The operators that should respond. An empty list means all operators.
              aggregator:
                allOf:
                - $ref: '#/components/schemas/address'
                description: The sending aggregator's address, used only for logs.
    proposal:
      name: proposal
      title: Proposal
      summary: 'Proposes a set of observations to reduce. It contains no result: each agent computes the result
        itself.'
      headers:
        type: object
        properties:
          traceparent:
            type: string
            description: The sender's W3C Trace Context within the execution's trace. Optional and unverified.
      payload:
        type: object
        required:
        - v
        - t
        - b
        properties:
          v:
            const: 1
            description: The protocol version.
          t:
            const: proposal
            description: The message type.
          b:
            type: object
            required:
            - slot
            - operator_set
            - inputs_hash
            - observations
            - aggregator
            - signature
            properties:
              slot:
                allOf:
                - $ref: '#/components/schemas/slot'
              operator_set:
                allOf:
                - $ref: '#/components/schemas/operator_set'
              inputs_hash:
                allOf:
                - $ref: '#/components/schemas/word'
              observations:
                type: array
                items:
                  $ref: '#/components/schemas/signed_observation'
                maxItems: 1024
                description: The observations to reduce, in any order.
              aggregator:
                allOf:
                - $ref: '#/components/schemas/address'
              signature:
                allOf:
                - $ref: '#/components/schemas/ecdsa_signature'
                description: The aggregator's signature over the proposal's digest.
              certified:
                allOf:
                - $ref: '#/components/schemas/phase_certificates'
                description: The unmined certificates that will start this phase. The field is present only if the
                  phase runs speculatively.
    short_proposal:
      name: short_proposal
      title: ShortProposal
      summary: A tick's proposal of equal observations, without the operators' signatures. An agent signs the result
        only if it made the same observation.
      headers:
        type: object
        properties:
          traceparent:
            type: string
            description: The sender's W3C Trace Context within the execution's trace. Optional and unverified.
      payload:
        type: object
        required:
        - v
        - t
        - b
        properties:
          v:
            const: 1
            description: The protocol version.
          t:
            const: short_proposal
            description: The message type.
          b:
            type: object
            required:
            - slot
            - operator_set
            - inputs_hash
            - observers
            - value
            - aggregator
            - signature
            properties:
              slot:
                allOf:
                - $ref: '#/components/schemas/slot'
              operator_set:
                allOf:
                - $ref: '#/components/schemas/operator_set'
              inputs_hash:
                allOf:
                - $ref: '#/components/schemas/word'
              observers:
                allOf:
                - $ref: '#/components/schemas/operator_bitmap'
                description: A bitmap of the operators that made the observation, like the signers of a certified
                  tick.
              value:
                allOf:
                - $ref: '#/components/schemas/observed'
                description: The observation.
              aggregator:
                allOf:
                - $ref: '#/components/schemas/address'
              signature:
                allOf:
                - $ref: '#/components/schemas/ecdsa_signature'
                description: The aggregator's signature over the digest of the full proposal, whose observations
                  are sorted by operator.
    tick_certificate:
      name: tick_certificate
      title: TickCertificate
      summary: Announces that a tick of a CONTINUOUS phase reached quorum. Agents store the announcement, and then
        refuse any series that omits the tick.
      headers:
        type: object
        properties:
          traceparent:
            type: string
            description: The sender's W3C Trace Context within the execution's trace. Optional and unverified.
      payload:
        type: object
        required:
        - v
        - t
        - b
        properties:
          v:
            const: 1
            description: The protocol version.
          t:
            const: tick_certificate
            description: The message type.
          b:
            type: object
            required:
            - slot
            - operator_set
            - inputs_hash
            - certified
            properties:
              slot:
                allOf:
                - $ref: '#/components/schemas/observation_slot'
                description: The slot of the whole series (tick 0).
              operator_set:
                allOf:
                - $ref: '#/components/schemas/operator_set'
              inputs_hash:
                allOf:
                - $ref: '#/components/schemas/word'
              certified:
                allOf:
                - $ref: '#/components/schemas/certified_tick'
    series_proposal:
      name: series_proposal
      title: SeriesProposal
      summary: Proposes the final series of a CONTINUOUS phase. Ticks that are not listed as certified count as
        missed.
      headers:
        type: object
        properties:
          traceparent:
            type: string
            description: The sender's W3C Trace Context within the execution's trace. Optional and unverified.
      payload:
        type: object
        required:
        - v
        - t
        - b
        properties:
          v:
            const: 1
            description: The protocol version.
          t:
            const: series_proposal
            description: The message type.
          b:
            type: object
            required:
            - slot
            - operator_set
            - inputs_hash
            - ticks
            - certified
            - aggregator
            - signature
            properties:
              slot:
                allOf:
                - $ref: '#/components/schemas/slot'
                description: The slot of the whole series (tick 0), with the proposal's round.
              operator_set:
                allOf:
                - $ref: '#/components/schemas/operator_set'
              inputs_hash:
                allOf:
                - $ref: '#/components/schemas/word'
              ticks:
                type: integer
                minimum: 0
                maximum: 604800
                description: How many ticks the series covers.
              certified:
                type: array
                items:
                  $ref: '#/components/schemas/certified_tick'
                maxItems: 168
                description: The certified ticks, in ascending order.
              aggregator:
                allOf:
                - $ref: '#/components/schemas/address'
              signature:
                allOf:
                - $ref: '#/components/schemas/ecdsa_signature'
                description: The aggregator's signature over the series proposal's digest.
    observation:
      name: observation
      title: Observation
      summary: An operator's signed observation.
      headers:
        type: object
        properties:
          traceparent:
            type: string
            description: The sender's W3C Trace Context within the execution's trace. Optional and unverified.
      payload:
        type: object
        required:
        - v
        - t
        - b
        properties:
          v:
            const: 1
            description: The protocol version.
          t:
            const: observation
            description: The message type.
          b:
            type: object
            required:
            - slot
            - operator_set
            - inputs_hash
            - observation
            properties:
              slot:
                allOf:
                - $ref: '#/components/schemas/observation_slot'
              operator_set:
                allOf:
                - $ref: '#/components/schemas/operator_set'
              inputs_hash:
                allOf:
                - $ref: '#/components/schemas/word'
              observation:
                allOf:
                - $ref: '#/components/schemas/signed_observation'
              dropped:
                oneOf:
                - type: string
                  maxLength: 256
                - type: 'null'
                description: An unsigned explanation of the invalid keys or failing calls that the operator left
                  out of a tick.
              revision:
                oneOf:
                - $ref: '#/components/schemas/uint32_field'
                - type: 'null'
                description: The revision of the protocol that the agent implements, which is unsigned. From revision
                  1, an agent verifies observations that are signed with an operator set's key. From revision 2,
                  it reads short proposals. Agents up to release 0.6.0 omit the field.
    attestation:
      name: attestation
      title: Attestation
      summary: An operator's signature over a result.
      headers:
        type: object
        properties:
          traceparent:
            type: string
            description: The sender's W3C Trace Context within the execution's trace. Optional and unverified.
      payload:
        type: object
        required:
        - v
        - t
        - b
        properties:
          v:
            const: 1
            description: The protocol version.
          t:
            const: attestation
            description: The message type.
          b:
            type: object
            required:
            - slot
            - operator_set
            - operator
            - inputs_hash
            - reference_timestamp
            - result
            - signature
            properties:
              slot:
                allOf:
                - $ref: '#/components/schemas/slot'
              operator_set:
                allOf:
                - $ref: '#/components/schemas/operator_set'
              operator:
                allOf:
                - $ref: '#/components/schemas/address'
              inputs_hash:
                allOf:
                - $ref: '#/components/schemas/word'
              reference_timestamp:
                allOf:
                - $ref: '#/components/schemas/uint32_field'
              result:
                allOf:
                - $ref: '#/components/schemas/attested'
                description: The signed result. A phase's result has at most 16,384 bytes. A tick's result is its
                  value, encoded as in the series.
              signature:
                allOf:
                - $ref: '#/components/schemas/signature'
                description: 'The unverified signature: a 64-byte G1 point for BN254, or 65 bytes for ECDSA.'
              values:
                allOf:
                - $ref: '#/components/schemas/keyed_values'
                description: The keys, values and confidences behind the root of a keyed stream's tick. They are
                  unsigned, and are attached only for a request that names the operator.
              dropped:
                oneOf:
                - type: string
                  maxLength: 256
                - type: 'null'
                description: An unsigned explanation of the failing calls that the operator left out of a phase's
                  result.
              code_ms:
                oneOf:
                - $ref: '#/components/schemas/uint32_field'
                - type: 'null'
                description: The milliseconds that the author's code took. It is unsigned, and tells slow code from
                  a queue.
    refusal:
      name: refusal
      title: Refusal
      summary: 'Reports why an operator does not sign. A refusal is not binding: the operator may still sign later.'
      headers:
        type: object
        properties:
          traceparent:
            type: string
            description: The sender's W3C Trace Context within the execution's trace. Optional and unverified.
      payload:
        type: object
        required:
        - v
        - t
        - b
        properties:
          v:
            const: 1
            description: The protocol version.
          t:
            const: refusal
            description: The message type.
          b:
            type: object
            required:
            - slot
            - operator_set
            - operator
            - reason_code
            - detail
            properties:
              slot:
                allOf:
                - $ref: '#/components/schemas/observation_slot'
              operator_set:
                allOf:
                - $ref: '#/components/schemas/operator_set'
              operator:
                allOf:
                - $ref: '#/components/schemas/address'
              reason_code:
                type: string
                maxLength: 64
                description: The reason code. A later release may send codes that the receiver does not know.
              detail:
                type: string
                maxLength: 256
              omitted:
                oneOf:
                - type: array
                  items:
                    $ref: '#/components/schemas/certified_tick'
                  maxItems: 168
                - type: 'null'
                description: The certified ticks that a proposed series lacks. The field is present only with the
                  code `tick_left_out`.
              frames:
                oneOf:
                - type: string
                  maxLength: 1024
                - type: 'null'
                description: The file, line and function of each frame of the author's code, one on each line, if
                  that code raised.
              outage:
                oneOf:
                - type: string
                  maxLength: 64
                - type: 'null'
                description: The reason code of a request that found its server unavailable, if the code has failed
                  or is still running. With `condition_unmet`, the handler has failed in this way while the condition
                  held.
              step:
                oneOf:
                - type: string
                  maxLength: 64
                - type: 'null'
                description: '`condition` if the check of the phase''s condition has failed, so that its handler
                  has not run.'
  schemas:
    uint32_field:
      type: integer
      minimum: 0
      maximum: 4294967295
    word:
      type: string
      format: binary
      minLength: 32
      maxLength: 32
    _address:
      type: string
      format: binary
      minLength: 20
      maxLength: 20
    address:
      type: string
      format: binary
      minLength: 20
      maxLength: 20
    payload:
      type: string
      format: binary
      minLength: 0
      maxLength: 131072
    result:
      type: string
      format: binary
      minLength: 0
      maxLength: 16384
    attested:
      type: string
      format: binary
      minLength: 0
      maxLength: 131072
    keyed_values:
      oneOf:
      - type: string
        format: binary
        minLength: 0
        maxLength: 130004
      - type: 'null'
    observed:
      type: string
      format: binary
      minLength: 0
      maxLength: 114017
    ecdsa_signature:
      type: string
      format: binary
      minLength: 65
      maxLength: 65
    signature:
      oneOf:
      - type: string
        format: binary
        minLength: 64
        maxLength: 64
      - type: string
        format: binary
        minLength: 65
        maxLength: 65
    operator_set:
      type: array
      items:
      - title: avs
        allOf:
        - $ref: '#/components/schemas/address'
      - title: number
        allOf:
        - $ref: '#/components/schemas/uint32_field'
      minItems: 2
      maxItems: 2
    phase_slot:
      type: array
      items:
      - title: chain_id
        allOf:
        - type: integer
          minimum: 0
          maximum: 18446744073709551615
      - title: state_machine
        allOf:
        - $ref: '#/components/schemas/address'
      - title: execution_id
        allOf:
        - $ref: '#/components/schemas/word'
      - title: phase_index
        allOf:
        - $ref: '#/components/schemas/uint32_field'
      - title: attempt
        allOf:
        - $ref: '#/components/schemas/uint32_field'
      - title: tick
        allOf:
        - $ref: '#/components/schemas/uint32_field'
      minItems: 6
      maxItems: 6
    task_slot:
      type: array
      items:
      - title: chain_id
        allOf:
        - type: integer
          minimum: 0
          maximum: 18446744073709551615
      - title: task_mailbox
        allOf:
        - $ref: '#/components/schemas/address'
      - title: task_hash
        allOf:
        - $ref: '#/components/schemas/word'
      minItems: 3
      maxItems: 3
    report_slot:
      type: array
      items:
      - title: chain_id
        allOf:
        - type: integer
          minimum: 0
          maximum: 18446744073709551615
      - title: reports
        allOf:
        - $ref: '#/components/schemas/address'
      - title: report_id
        allOf:
        - $ref: '#/components/schemas/word'
      - title: reference_timestamp
        allOf:
        - $ref: '#/components/schemas/uint32_field'
      minItems: 4
      maxItems: 4
    observation_slot:
      oneOf:
      - $ref: '#/components/schemas/phase_slot'
      - $ref: '#/components/schemas/task_slot'
      - $ref: '#/components/schemas/report_slot'
    slot:
      type: array
      items:
      - title: slot
        allOf:
        - $ref: '#/components/schemas/observation_slot'
      - title: round
        allOf:
        - $ref: '#/components/schemas/uint32_field'
      minItems: 2
      maxItems: 2
    signed_observation:
      type: array
      items:
      - title: operator
        allOf:
        - $ref: '#/components/schemas/address'
      - title: value
        allOf:
        - $ref: '#/components/schemas/observed'
      - title: signature
        allOf:
        - oneOf:
          - type: string
            format: binary
            minLength: 65
            maxLength: 65
          - type: string
            format: binary
            minLength: 129
            maxLength: 129
      minItems: 3
      maxItems: 3
    dependency_results:
      type: array
      items:
        type: array
        items:
        - title: phase_index
          allOf:
          - $ref: '#/components/schemas/uint32_field'
        - title: result
          allOf:
          - oneOf:
            - $ref: '#/components/schemas/result'
            - type: 'null'
        minItems: 2
        maxItems: 2
      maxItems: 64
    phase_certificates:
      oneOf:
      - type: array
        items:
          type: array
          items:
          - title: phase_index
            allOf:
            - $ref: '#/components/schemas/uint32_field'
          - title: round
            allOf:
            - $ref: '#/components/schemas/uint32_field'
          - title: result
            allOf:
            - $ref: '#/components/schemas/result'
          - title: certificate
            allOf:
            - type: string
              format: binary
              minLength: 0
              maxLength: 131072
          minItems: 4
          maxItems: 4
        maxItems: 16
      - type: 'null'
    trigger_data:
      oneOf:
      - type: string
        format: binary
        minLength: 0
        maxLength: 4096
      - type: 'null'
    operator_bitmap:
      type: string
      format: binary
      minLength: 0
      maxLength: 128
    certified_tick:
      type: array
      items:
      - title: tick
        allOf:
        - type: integer
          minimum: 0
          maximum: 604800
      - title: round
        allOf:
        - $ref: '#/components/schemas/uint32_field'
      - title: value
        allOf:
        - type: string
          format: binary
          minLength: 0
          maxLength: 2605
      - title: signers
        allOf:
        - $ref: '#/components/schemas/operator_bitmap'
      - title: signature
        allOf:
        - type: string
          format: binary
          minLength: 0
          maxLength: 66560
      minItems: 5
      maxItems: 5
  parameters:
    set:
      description: 'The operator set: the AVS address as 40 lower-case hexadecimal digits, a hyphen, and the operator
        set ID.'
    execution:
      description: The execution ID or report ID, as 64 lower-case hexadecimal digits.
    task:
      description: The task hash, as 64 lower-case hexadecimal digits.
    phase:
      description: The phase index in decimal. It is 0 for report requests, and for responses about reports and
        tasks.
    operator:
      description: The responding operator's address, as 40 lower-case hexadecimal digits. Bus permissions prevent
        other nodes from publishing under this address.
