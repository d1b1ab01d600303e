"""Byzantine nodes whose message mutations are derived from the message schema.

| module | contents |
|---|---|
| `schema` | the fields of every message, read from `messages.wire.MESSAGE_CODECS` |
| `moves` | the mutations (drop, empty, swap, replay, forge), which apply to any field |
| `coalition` | the adversary's keys, the signatures it has collected, and re-signing |
| `chain_requests` | the requests that anybody can build from chain state |
| `aggregator`, `operators` | the Byzantine nodes |

A new field or message type needs no change here, but a new kind of signature does. `Coalition.re_sign_message` must
be able
to produce it, or every mutation of the signed fields is rejected by the signature check and tests nothing else.
"""
