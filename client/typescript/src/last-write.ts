// A TLS socket of Node.js accepts one write in each iteration of the event loop, and an exiting
// process runs no further iteration. If that write is used up, a worker thread sends the last frames
// on a new connection, which closes when the process stops the thread.

import type { ConnectionOptions, TLSSocket } from "node:tls";
import { Worker } from "node:worker_threads";
import { ignore } from "./abort.js";

/** The maximum delay of the exit, in milliseconds. */
const TIMEOUT = 3000;

// The TLS options can contain functions, which a thread cannot receive. The thread instead requires
// the certificate that the original connection has verified.
//
// The process could stop this thread before another one that still works under a lock, so the
// thread sends nothing if its ID shows that the application has started threads.
const PROGRAM = `
  const { threadId, workerData } = require("node:worker_threads");
  const { options, fingerprint, hello, frames, done, expectedId } = workerData;
  const finish = () => { Atomics.store(done, 0, 1); Atomics.notify(done, 0); };
  process.on("exit", finish);
  if (threadId !== expectedId) process.exit();
  const socket = require("node:tls").connect({ ...options, rejectUnauthorized: false }, () => {
    if (fingerprint && socket.getPeerCertificate().fingerprint256 === fingerprint) socket.write(hello);
    else socket.destroy();
  });
  socket.setNoDelay().once("data", () => socket.write(frames, finish));`;

let startedThreads = 0;

/** Sends Hello and the frames to the peer of the socket, and blocks until then. It never throws. */
export function writeFromThread(socket: TLSSocket, secure: ConnectionOptions, hello: Buffer, frames: Buffer): void {
  try {
    const { cert, key, pfx, passphrase, servername } = secure;
    const options = { host: socket.remoteAddress, port: socket.remotePort, cert, key, pfx, passphrase, servername };
    const done = new Int32Array(new SharedArrayBuffer(4));
    const fingerprint = socket.getPeerCertificate().fingerprint256;
    const workerData = { options, fingerprint, hello, frames, done, expectedId: ++startedThreads };
    new Worker(PROGRAM, { eval: true, execArgv: [], env: {}, workerData }).on("error", ignore);
    Atomics.wait(done, 0, 0, TIMEOUT);
  } catch {
    // The session expires instead.
  }
}
