export { feedAbi, updateCall, updateData } from "./calldata.js";
export type { Bn254Table, Curve, EcdsaTable, OperatorTable } from "./certificates.js";
export { StreamError, type StreamErrorCode } from "./errors.js";
export { decodeProof, type Proof, type StreamSource, verifyProof } from "./proofs.js";
export { fetchValue, type ReadOptions, type SubscribeOptions, subscribe } from "./read.js";
export { type KeyedValue, keyId } from "./tree.js";
export { type StreamValue, selectKeys } from "./values.js";
export { createVerifier, readFeedSource, type TrustedSource, type Verifier } from "./verifier.js";
