# Written by docs/generate.py from the code: change the code, then run `make docs`.
asyncapi: 3.0.0
info:
  title: 'Hourglass Workflow: the bus'
  version: '1'
  description: 'What operators'' agents and aggregators say to each other on NATS. The operations are an agent''s;
    an aggregator''s are the reverse. A message is one msgpack map of at most 1,048,576 bytes. Bytes are msgpack''s
    `bin`: where a schema has a string of the format `binary`, its lengths count bytes. What is signed, and in which
    order all this happens: docs/protocol.md.'
  license:
    name: MIT
defaultContentType: application/msgpack
channels:
  phase:
    address: phase.{set}.{execution}.{phase}
    description: Kept by the stream PHASES for 24 hours.
    messages:
      phase_request:
        $ref: '#/components/messages/phase_request'
      report_request:
        $ref: '#/components/messages/report_request'
    parameters:
      set:
        $ref: '#/components/parameters/set'
      execution:
        $ref: '#/components/parameters/execution'
      phase:
        $ref: '#/components/parameters/phase'
  task:
    address: task.{set}.{task}
    description: Kept by the stream PHASES for 24 hours.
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
    description: Kept by the stream PHASES for 24 hours.
    messages:
      proposal:
        $ref: '#/components/messages/proposal'
    parameters:
      set:
        $ref: '#/components/parameters/set'
      execution:
        $ref: '#/components/parameters/execution'
      phase:
        $ref: '#/components/parameters/phase'
  tick:
    address: tick.{set}.{execution}.{phase}
    description: Kept by the stream PHASES for 24 hours.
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
    description: Kept by the stream PHASES for 24 hours.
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
    description: Kept by the stream RESPONSES for 24 hours.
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
    description: Kept by the stream RESPONSES for 24 hours.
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
    description: Kept by the stream RESPONSES for 24 hours.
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
      summary: Work this phase attempt and answer, or answer again. It carries the inputs; the chain has their hash.
      headers:
        type: object
        properties:
          traceparent:
            type: string
            description: 'Where the sender''s work stands in the execution''s trace: W3C Trace Context. A hint,
              and optional.'
      payload:
        type: object
        required:
        - v
        - t
        - b
        properties:
          v:
            const: 1
            description: The protocol's version.
          t:
            const: phase_request
            description: The kind of message.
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
                description: A task has the hash of a phase with its payload and no dependencies.
              payload:
                allOf:
                - $ref: '#/components/schemas/payload'
                description: 'The workflow''s or task''s input: at most 8,192 bytes for an execution, more for a
                  task.'
              dependency_results:
                allOf:
                - $ref: '#/components/schemas/dependency_results'
                description: The results of the phases it depends on, in the definition's order; none for a phase
                  that ended without one.
              trigger_data:
                allOf:
                - $ref: '#/components/schemas/trigger_data'
                description: The data with which a source opened the phase's gate.
              wanted:
                type: array
                items:
                  $ref: '#/components/schemas/address'
                maxItems: 1024
                description: 'The operators that should answer; empty: all.'
              aggregator:
                allOf:
                - $ref: '#/components/schemas/address'
                description: The sender, for logs only.
              certified:
                allOf:
                - $ref: '#/components/schemas/phase_certificates'
                description: 'The certificates that will start this phase once the chain has taken them, in order:
                  it is to be signed ahead of that. None: the chain has started it.'
              round:
                oneOf:
                - $ref: '#/components/schemas/uint32_field'
                - type: 'null'
                description: 'With `certified`: the speculative round in which to sign a handler''s result, after
                  a failed forecast has used up the earlier ones. None: the first.'
    report_request:
      name: report_request
      title: ReportRequest
      summary: Sign what another chain is to be told of this phase's result. The answer is an attestation in the
        same slot.
      headers:
        type: object
        properties:
          traceparent:
            type: string
            description: 'Where the sender''s work stands in the execution''s trace: W3C Trace Context. A hint,
              and optional.'
      payload:
        type: object
        required:
        - v
        - t
        - b
        properties:
          v:
            const: 1
            description: The protocol's version.
          t:
            const: report_request
            description: The kind of message.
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
                description: The report's slot, which names the stake table by which the other chain judges.
              operator_set:
                allOf:
                - $ref: '#/components/schemas/operator_set'
              chain_id:
                type: integer
                minimum: 0
                maximum: 18446744073709551615
                description: The other chain.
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
                description: The execution's number, counted from 1. The execution's id proves it.
              result:
                allOf:
                - $ref: '#/components/schemas/result'
                description: The phase's result, of which the chain may have the hash only.
              wanted:
                type: array
                items:
                  $ref: '#/components/schemas/address'
                maxItems: 1024
                description: 'The operators that should answer; empty: all.'
              aggregator:
                allOf:
                - $ref: '#/components/schemas/address'
                description: The sender, for logs only.
    proposal:
      name: proposal
      title: Proposal
      summary: 'Agree on the result of these observations. It names no value: every agent computes it.'
      headers:
        type: object
        properties:
          traceparent:
            type: string
            description: 'Where the sender''s work stands in the execution''s trace: W3C Trace Context. A hint,
              and optional.'
      payload:
        type: object
        required:
        - v
        - t
        - b
        properties:
          v:
            const: 1
            description: The protocol's version.
          t:
            const: proposal
            description: The kind of message.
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
                description: The certificates that will start the phase, as in a request.
    tick_certificate:
      name: tick_certificate
      title: TickCertificate
      summary: A tick of a CONTINUOUS phase has its quorum. Agents keep it, so that no series can omit the tick.
      headers:
        type: object
        properties:
          traceparent:
            type: string
            description: 'Where the sender''s work stands in the execution''s trace: W3C Trace Context. A hint,
              and optional.'
      payload:
        type: object
        required:
        - v
        - t
        - b
        properties:
          v:
            const: 1
            description: The protocol's version.
          t:
            const: tick_certificate
            description: The kind of message.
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
                description: The slot of the series, tick 0.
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
      summary: Agree on the series of these certified ticks; every other tick up to the last was missed.
      headers:
        type: object
        properties:
          traceparent:
            type: string
            description: 'Where the sender''s work stands in the execution''s trace: W3C Trace Context. A hint,
              and optional.'
      payload:
        type: object
        required:
        - v
        - t
        - b
        properties:
          v:
            const: 1
            description: The protocol's version.
          t:
            const: series_proposal
            description: The kind of message.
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
                description: Tick 0, and the round.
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
                description: The certified ticks, in rising order.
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
      summary: This operator's observation, under its own signature.
      headers:
        type: object
        properties:
          traceparent:
            type: string
            description: 'Where the sender''s work stands in the execution''s trace: W3C Trace Context. A hint,
              and optional.'
      payload:
        type: object
        required:
        - v
        - t
        - b
        properties:
          v:
            const: 1
            description: The protocol's version.
          t:
            const: observation
            description: The kind of message.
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
    attestation:
      name: attestation
      title: Attestation
      summary: One operator's signature over one result.
      headers:
        type: object
        properties:
          traceparent:
            type: string
            description: 'Where the sender''s work stands in the execution''s trace: W3C Trace Context. A hint,
              and optional.'
      payload:
        type: object
        required:
        - v
        - t
        - b
        properties:
          v:
            const: 1
            description: The protocol's version.
          t:
            const: attestation
            description: The kind of message.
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
                description: 'The signed bytes: at most 16,384 bytes for a phase; for a tick its value, in the series''
                  encoding.'
              signature:
                allOf:
                - $ref: '#/components/schemas/signature'
                description: 64 bytes, a G1 point, or 65 by a key of an ECDSA operator set. Unchecked.
    refusal:
      name: refusal
      title: Refusal
      summary: Why this operator does not sign. It is not binding.
      headers:
        type: object
        properties:
          traceparent:
            type: string
            description: 'Where the sender''s work stands in the execution''s trace: W3C Trace Context. A hint,
              and optional.'
      payload:
        type: object
        required:
        - v
        - t
        - b
        properties:
          v:
            const: 1
            description: The protocol's version.
          t:
            const: refusal
            description: The kind of message.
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
                description: One of the reason codes, or one of a later release.
              detail:
                type: string
                maxLength: 256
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
    observed:
      type: string
      format: binary
      minLength: 0
      maxLength: 896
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
        - $ref: '#/components/schemas/ecdsa_signature'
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
        - $ref: '#/components/schemas/observed'
      - title: signers
        allOf:
        - type: string
          format: binary
          minLength: 0
          maxLength: 128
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
      description: 'The operator set: its AVS''s address as 40 lower-case hexadecimal digits, a hyphen, its number.'
    execution:
      description: 'The execution''s id, or a report''s: 64 lower-case hexadecimal digits.'
    task:
      description: 'The task''s hash: 64 lower-case hexadecimal digits.'
    phase:
      description: The phase's index, decimal; of a report's request, and of answers about reports and tasks, 0.
    operator:
      description: 'Who answers: 40 lower-case hexadecimal digits. Bus permissions keep others from it.'
