"""Byzantine nodes whose moves derive from the message schema.

| module | holds |
|---|---|
| `schema` | the fields of every message, read from `messages.wire.TABLES` |
| `moves` | drop, empty, swap, replay and forge, for any field |
| `coalition` | the adversary's keys, the signatures it has collected, and re-signing |
| `chain_requests` | the requests that anybody can build from chain state |
| `aggregator`, `operators` | the Byzantine nodes |

A new field or message type needs no change here. Only a new kind of signature does: `Coalition.resigned` must learn
to produce it, or mutations of the signed fields stop at the signature check.
"""
