import { checkFields } from "./checks.js";
import { invalid, QuorateError } from "./errors.js";

/** A token from `quorate access token`, a JWT, or a function that returns the current one. */
export type Token = string | (() => string | Promise<string>);

/** A further gateway. Without a token of its own, it gets the client's. */
export interface OtherGateway {
  url: string | URL;
  token?: Token;
}

export interface Gateway {
  url: string;
  token: (() => string | Promise<string>) | undefined;
}

/** When more logs than this have a gateway of their own, the client forgets them all and finds them again. */
const MAX_MOVED = 10_000;

function open(url: string | URL, token: Token | undefined): Gateway {
  if (Array.isArray(url)) {
    throw invalid("a gateway's address is one string or URL; give further ones in the option otherGateways");
  }
  // A page may also name a path of its own origin.
  if (/^[\w.-]+:\d+(\/|$)/.test(String(url))) {
    throw invalid(`the gateway's address needs a scheme: http://${String(url)}`);
  }
  return { url: String(url).replace(/\/+$/, ""), token: typeof token === "string" ? () => token : token };
}

/** The log or topic in a path such as `/v1/logs/NAME/records`. */
function subject(path: string): string {
  return path.split(/[/?]/, 4)[3] ?? "";
}

/** Chooses the gateway for each request. */
export class Gateways {
  readonly #all: Gateway[];
  /** The logs that the usual gateway could not serve. Links may cover only some logs, and run in both directions. */
  readonly #moved = new Map<string, Gateway>();
  #usual: Gateway;

  constructor(url: string | URL, token: Token | undefined, others: readonly (string | URL | OtherGateway)[]) {
    if (typeof others.map !== "function") {
      throw invalid("otherGateways must be an array");
    }
    this.#usual = open(url, token);
    this.#all = [this.#usual, ...others.map((other) => {
      if (typeof other === "string" || other instanceof URL) {
        return open(other, token);
      }
      checkFields("an entry of otherGateways", other, ["url", "token"]);
      return open(other.url, other.token ?? token);
    })];
  }

  choose(path: string): Gateway {
    return this.#moved.size === 0 ? this.#usual : (this.#moved.get(subject(path)) ?? this.#usual);
  }

  /** Turns to the next gateway if that may help. Returns the error, which is then retryable. */
  review(failed: Gateway, path: string, error: QuorateError): QuorateError {
    const next = this.#all[(this.#all.indexOf(failed) + 1) % this.#all.length] ?? failed;
    if (next === failed || !["READ_ONLY", "UNAVAILABLE", "DEADLINE", "TOO_STALE"].includes(error.kind)) {
      return error;
    }
    // The status is 0 if the gateway itself has not answered.
    if (error.problem.status === 0 && this.#usual === failed) {
      this.#usual = next;
    }
    if (this.choose(path) === failed) {
      if (this.#moved.size >= MAX_MOVED) {
        this.#moved.clear();
      }
      this.#moved.set(subject(path), next);
    }
    const effect = wasNeverSent(error) ? "NONE" : error.effect;
    const retryable = error.problem.retryable || error.kind === "READ_ONLY";
    return new QuorateError({ ...error.problem, effect, retryable }, { cause: error.cause });
  }
}

/** Only Node reports this; a browser hides why a request has failed. */
function wasNeverSent(error: Error): boolean {
  return ("code" in error && error.code === "ECONNREFUSED") || (error.cause instanceof Error && wasNeverSent(error.cause));
}
