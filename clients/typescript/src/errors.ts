/** The cause of a rejected or missing value. */
export type StreamErrorCode =
  | "malformed"
  | "other_stream"
  | "bad_signature"
  | "too_little_stake"
  | "bad_table"
  | "not_in_tree"
  | "untrusted"
  | "bad_time"
  | "unavailable";

/** A value was rejected, or could not be read. */
export class StreamError extends Error {
  override readonly name = "StreamError";
  readonly code: StreamErrorCode;

  constructor(code: StreamErrorCode, message: string, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}

export function ensure(condition: unknown, code: StreamErrorCode, message: string): asserts condition {
  if (!condition) throw new StreamError(code, message);
}

/** Runs a step that parses untrusted data, and turns any library's exception into a StreamError. */
export function attempt<T>(code: StreamErrorCode, message: string, step: () => T): T {
  try {
    return step();
  } catch (cause) {
    throw cause instanceof StreamError ? cause : new StreamError(code, message, { cause });
  }
}
