"""Byzantine nodes for the simulator. They use the message schema to mutate any field of any message.

| module | contents |
|---|---|
| `schema` | the fields of every message, read from `messages.wire.MESSAGE_CODECS` |
| `moves` | the mutations (drop, empty, swap, replay, forge), which apply to any field |
| `coalition` | the adversary's keys, the signatures it has collected, and re-signing |
| `chain_requests` | the requests that anybody can build from chain state |
| `aggregator`, `operators` | the Byzantine nodes |
| `fees` | a Byzantine aggregator's attacks on the operators' pay |
| `ticks` | their choices among valid messages, recipients and timings in a tick, and false signals of load |
| `actions` | the false actions of a `watch`, and a relayer of its ticks |
| `handovers` | forged, replayed, reordered and withheld handovers of an AVS's own tables |

New fields and message types are covered automatically. A new kind of signature must be added to
`Coalition.re_sign_message`. Otherwise the mutated messages would all fail the signature check, and later checks would
go untested.
"""
