/** How many of the requests, and of the answers, get lost. */
export interface Losses {
  requests: number;
  answers: number;
  /** Streams end after so many pieces. */
  pieces: number;
}

/** The same `fetch`, over a bad network. */
export function unreliable(to: typeof fetch, losses: Losses): typeof fetch {
  const lost = (share: number): void => {
    if (Math.random() < share) {
      throw new TypeError("fetch failed", { cause: new Error("the connection was lost") });
    }
  };
  return async (input, init) => {
    lost(losses.requests);
    const answer = await to(input, init);
    const isStream = answer.headers.get("Content-Type") === "text/event-stream";
    if (!isStream || answer.body === null) {
      lost(losses.answers);
      return answer;
    }
    let left = losses.pieces;
    const breaking = new TransformStream<Uint8Array, Uint8Array>({
      transform(piece, controller) {
        if (left-- <= 0) {
          controller.error(new TypeError("terminated"));
        } else {
          // In two halves, as a network may deliver it.
          const half = piece.length >> 1;
          controller.enqueue(piece.slice(0, half));
          controller.enqueue(piece.slice(half));
        }
      },
    });
    return new Response(answer.body.pipeThrough(breaking), { status: answer.status, headers: answer.headers });
  };
}

/** The JSON of a request or an answer. */
export type Body = Record<string, unknown>;

/** A `fetch` that passes the requests whose path ends with `what` through `handle`. */
export function intercepting(
  what: string,
  handle: (body: Body, send: () => Promise<Response>, signal: AbortSignal) => Promise<Response>,
): typeof fetch {
  return async (input, init) => {
    const request = new Request(input, init);
    const send = (): Promise<Response> => fetch(input, init);
    return new URL(request.url).pathname.endsWith(what) ? handle((await request.json()) as Body, send, request.signal) : send();
  };
}
