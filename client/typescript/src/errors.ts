import { type BothSpellings, bothSpellings } from "./spelling.js";

/** The effect of a failed request: none, applied, or unknown. */
export type Effect = "NONE" | "APPLIED" | "UNKNOWN";

/** A refusal as the gateway sends it (`application/problem+json`). */
export interface Problem {
  status: number;
  title: string;
  /** What went wrong. */
  detail: string;
  /** What to do. */
  advice?: string;
  /** Such as `OFFSET_MISMATCH`; the manual's page about errors has all of them. */
  kind: string;
  effect: Effect;
  /** Whether the same request may succeed later. */
  retryable: boolean;
  retry_after_ms?: number;
  /** How often the gateway has sent the request to the cluster, at least. */
  attempts?: number;
  limit?: { name: string; value: number };
  start_offset?: number;
  next_offset?: number;
  writer_epoch?: number;
  next_sequence?: number;
  age_ms?: number;
  /** With `KEY_MISMATCH`: the first key whose condition failed, in one of these two forms. */
  key?: string;
  key_base64?: string;
  /** The offset of that key's row. Missing if it has none. */
  key_offset?: number;
  /** `PARTITIONED`: the write can't be applied to a topic with several partitions. */
  reason?: string;
}

/** Why a call failed. The client has already retried everything that is safe to retry. */
export class QuorateError extends Error {
  override readonly name = "QuorateError";
  /** Everything that is known about it. */
  readonly problem: Readonly<BothSpellings<Problem>>;

  constructor(problem: Readonly<Problem>, options?: ErrorOptions) {
    super(problem.advice === undefined ? problem.detail : `${problem.detail} (${problem.advice})`, options);
    this.problem = bothSpellings(problem);
  }

  /** What went wrong, such as `LOG_NOT_FOUND`. */
  get kind(): string {
    return this.problem.kind;
  }

  /** What the call has done. */
  get effect(): Effect {
    return this.problem.effect;
  }
}

/** A failure that the gateway did not report. */
export function failure(kind: string, effect: Effect, detail: string, cause?: unknown): QuorateError {
  const retryable = kind === "UNAVAILABLE" || kind === "DEADLINE";
  return new QuorateError({ status: 0, title: "No answer", detail, kind, effect, retryable }, { cause });
}

/** Whether something that was thrown is an error of this kind. */
export function isKind(thrown: unknown, kind: string): thrown is QuorateError {
  return thrown instanceof QuorateError && thrown.kind === kind;
}

/** The same error, for a call of which an earlier attempt may have taken effect. */
export function inDoubt(error: QuorateError, attempts: number): QuorateError {
  const effect = error.effect === "NONE" ? "UNKNOWN" : error.effect;
  return new QuorateError({ ...error.problem, effect, attempts }, { cause: error });
}

/** An error for invalid arguments. */
export function invalid(detail: string): QuorateError {
  return failure("INVALID", "NONE", detail);
}

/** The error in an answer, which may also come from a proxy in between. */
export async function refusal(response: Response): Promise<QuorateError> {
  const text = await response.text().catch(() => "");
  try {
    const problem = JSON.parse(text) as Partial<Problem>;
    if (typeof problem.kind === "string" && typeof problem.effect === "string") {
      return new QuorateError(problem as Problem);
    }
  } catch {
    // Not from a gateway.
  }
  const kind = response.status >= 500 || response.status === 429 ? "UNAVAILABLE" : "INVALID";
  const detail = `the answer is not from a Quorate gateway: ${response.status} ${text.slice(0, 200)}`;
  return failure(kind, "UNKNOWN", detail.trim());
}
