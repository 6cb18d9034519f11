import type { IncomingMessage, ServerResponse } from "node:http";
import { LockdError, messageOf } from "../errors.js";
import { checkHold, type Fence, parseToken, StaleTokenError } from "./token.js";

/** The HTTP header that contains the fencing token. */
export const TOKEN_HEADER = "Lockd-Token";
/** The HTTP header that contains the floor. It is optional for exclusive locks. */
export const FLOOR_HEADER = "Lockd-Floor";

/** A middleware for Express and Connect. With node:http, pass the handler as `next`. */
export type Middleware<Request> = (request: Request, response: ServerResponse, next: () => void) => Promise<void>;

/** A request handler for node:http or Express. */
export type Handler<Request, Response, Rest extends unknown[]> = (
  request: Request,
  response: Response,
  ...rest: Rest
) => unknown;

/** Returns the headers that identify a hold in an outgoing request. */
export function headers(hold: Fence): Record<typeof TOKEN_HEADER | typeof FLOOR_HEADER, string> {
  const { token, floor } = checkHold(hold);
  return { [TOKEN_HEADER]: String(token), [FLOOR_HEADER]: String(floor) };
}

/** Returns the token and floor of a request. If they are invalid, it responds with an error. */
export function readHold(request: IncomingMessage, response: ServerResponse): Fence | undefined {
  const [tokenText, floorText] = [TOKEN_HEADER, FLOOR_HEADER].map((name) => request.headers[name.toLowerCase()]);
  if (!tokenText) return respond(response, 428, `missing header ${TOKEN_HEADER}: this request requires a lock`);
  const token = parseToken(String(tokenText));
  if (token === undefined) return respond(response, 400, `invalid header ${TOKEN_HEADER}: must be a number`);
  const floor = floorText ? parseToken(String(floorText)) : token;
  if (floor === undefined || floor > token)
    return respond(response, 400, `invalid header ${FLOOR_HEADER}: must be a number no greater than the token`);
  return { token, floor };
}

/** Responds to a request whose token was rejected or could not be checked. */
export function reject(response: ServerResponse, error: unknown): void {
  // The name of the lock can come from the URL.
  if (error instanceof LockdError && error.code === "invalid") respond(response, 400, error.message);
  else respond(response, error instanceof StaleTokenError ? 412 : 503, messageOf(error));
}

function respond(response: ServerResponse, status: number, message: string): undefined {
  response.writeHead(status, { "Content-Type": "text/plain; charset=utf-8", "X-Content-Type-Options": "nosniff" });
  response.end(`${message}\n`);
  return undefined;
}

/** Resolves when a response has been written or its connection has closed. */
export function responseEnded({ socket }: IncomingMessage, response: ServerResponse): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      socket.off("close", done);
      resolve();
    };
    // A pipelined response has no socket yet, and therefore emits no close event.
    socket.once("close", done);
    response.once("close", done);
    if (response.writableEnded || socket.destroyed) done();
  });
}
