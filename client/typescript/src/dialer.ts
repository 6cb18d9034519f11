import { performance } from "node:perf_hooks";
import { abortable, backoff, Scope, type Signal, sleep } from "./abort.js";
import { type Config, parseEndpoint } from "./config.js";
import { Connection } from "./connection.js";
import type { CredentialState } from "./credentials.js";
import { type ErrorCode, hasCode, LockdError, messageOf } from "./errors.js";
import { requireLoopback } from "./loopback.js";
import { NodeRanking } from "./preference.js";
import { Resolver } from "./resolver.js";
import { OutageWarnings, warn } from "./warnings.js";
import { type Fields, incarnationsDiffer, NO_ID } from "./wire.js";

/** The maximum time, in milliseconds, for which a slow file or DNS lookup delays a reconnection. */
const MAX_LOOKUP_WAIT = 250;
/** The time, in milliseconds, after which a pending read of the files causes a warning. */
const SLOW_READ = 10_000;
/** How long a client that has a working connection waits for a preferred node, in milliseconds. */
const PREFERRED_TIMEOUT = 200;
/** The time between the attempts on the addresses of one host, in milliseconds (RFC 8305, section 5). */
const ATTEMPT_DELAY = 250;

/** Concurrent connection attempts. The first successful one aborts the others. */
class Race extends Scope {
  winner: Connection | undefined;
  /** The endpoints that are being resolved, and the pairs of endpoint and address that are being tried. */
  readonly pending = new Set<string>();
  /** The endpoints of which all addresses have failed. */
  readonly failed = new Set<string>();
}

/** Tracks the addresses of a cluster's nodes and opens connections to them. */
export class Dialer {
  /**
   * Whether a handshake has ever succeeded. Until then, failures usually indicate a configuration
   * error.
   */
  everConnected = false;
  readonly ranking: NodeRanking;
  readonly #config: Config;
  readonly #closing: Signal | undefined;
  #cluster = NO_ID;
  #incarnation = NO_ID;
  /**
   * Whether the current cluster has ever reported a leader. Until it has, the client may switch to
   * another cluster, because the node that it reached first may be left over from before a restore.
   */
  #hadLeader = false;
  /** The connections to the current cluster. */
  readonly #connections = new Set<Connection>();
  /** The known endpoints, least recently tried first. */
  #endpoints: Set<string>;
  /** The last failure of each endpoint, and the credentials that the attempt used. */
  readonly #failures = new Map<string, { error: unknown; used: CredentialState }>();
  readonly #outage = new OutageWarnings();
  /** The problems that the last reload of the credentials found. */
  #problems: string[] = [];
  /** Set while the files are being read. It resolves when the read has finished or is overdue. */
  #reading: Promise<void> | undefined;
  #readStart = Infinity;
  readonly #maxLookupWait: number;
  readonly #resolver: Resolver;

  /** `closing` aborts when the client starts closing. */
  constructor(config: Config, closing?: Signal) {
    this.#closing = closing;
    this.#config = config;
    this.ranking = new NodeRanking(config.prefer);
    this.#maxLookupWait = Math.min(config.responseTimeout / 4, MAX_LOOKUP_WAIT);
    this.#resolver = new Resolver(this.#maxLookupWait);
    this.#endpoints = new Set(shuffled(config.endpoints));
  }

  get endpoints(): string[] {
    return [...this.#endpoints];
  }

  /** The problems with the client's credentials, and the most recent error for each endpoint. */
  get lastErrors(): string[] {
    const errors = [...this.#failures].map(([endpoint, { error }]) => `${endpoint}: ${messageOf(error)}`);
    return errors.length > 0 ? [...this.#problems, ...errors] : [];
  }

  /** The error code for a call that timed out: the nodes' rejection, or else `unavailable`. */
  get timeoutCode(): ErrorCode {
    const errors = this.endpoints.map((endpoint) => this.#failures.get(endpoint)?.error);
    const codes = ["tls", "unauthenticated"] as const;
    return codes.find((code) => errors.every((error) => hasCode(error, code))) ?? "unavailable";
  }

  /** Records the leader and members, unless the client has since switched to another cluster. */
  update(connection: Connection, leader: number, nodes: Fields[]): void {
    if (!this.#connections.has(connection)) return;
    this.ranking.update(leader, nodes);
    // A member list without a leader may be outdated, for example if it comes from a removed node.
    // In that case, keep the addresses that are already known.
    this.#updateEndpoints(nodes, this.#hadLeader && !leader ? this.endpoints : []);
    this.#hadLeader ||= leader !== 0;
  }

  /** Records a Welcome. Throws if the client may not switch to the cluster that sent it. */
  #handleWelcome(connection: Connection, welcome: Fields): void {
    const leader = welcome.number(7);
    if (welcome.bytes(1).equals(this.#cluster) && !incarnationsDiffer(connection.incarnation, this.#incarnation)) {
      if (this.#incarnation.equals(NO_ID)) this.#incarnation = connection.incarnation;
    } else {
      if (!this.#cluster.equals(NO_ID) && (this.#hadLeader || !leader)) {
        throw new LockdError("wrong-cluster", "the node belongs to another cluster");
      }
      for (const old of this.#connections) old.close(); // A session must never use two clusters.
      this.#cluster = welcome.bytes(1);
      this.#incarnation = connection.incarnation;
      this.#hadLeader = false;
    }
    for (const old of this.#connections) if (old.closed) this.#connections.delete(old);
    this.#connections.add(connection);
    this.update(connection, leader, welcome.structs(8));
  }

  #updateEndpoints(nodes: Fields[], extraEndpoints: string[] = []): void {
    const known = new Set([
      ...this.#config.endpoints,
      ...extraEndpoints,
      ...shuffled(nodes.map((node) => node.string(2)).filter(Boolean)),
    ]);
    this.#endpoints = new Set([...this.endpoints.filter((endpoint) => known.has(endpoint)), ...known]);
    for (const endpoint of this.#failures.keys()) if (!known.has(endpoint)) this.#failures.delete(endpoint);
  }

  /** Is like `dial`, but continues to a preferred node if one responds quickly. */
  async dialPreferred(signal: Signal, avoid?: string, forWatch = false): Promise<Connection> {
    const connection = await this.dial(signal, avoid);
    // After a slow handshake, the cluster is probably busy with the clients of a failed node.
    if (connection.handshakeTime > PREFERRED_TIMEOUT) return connection;
    const better = await this.dialBetter(connection, signal, forWatch);
    if (better) connection.close();
    return better ?? connection;
  }

  /** Connects to a node that ranks above the current one, if one responds in time. */
  async dialBetter(current: Connection, signal: Signal, forWatch = false): Promise<Connection | undefined> {
    using attempt = new Scope(signal);
    attempt.after(PREFERRED_TIMEOUT, () => attempt.abort());
    for (const { id, address } of this.ranking.better(current.node, forWatch)) {
      if (attempt.aborted) break;
      using race = new Race(attempt);
      await this.#tryEndpoint(address, race);
      const connection = race.winner;
      // A node without a leader is probably partitioned.
      if (connection?.node === id && connection.leader !== 0) return connection;
      connection?.close();
      if (!signal.aborted) this.ranking.penalize(id);
    }
    return undefined;
  }

  /**
   * Dials the nodes in order, with `avoid` last, until a handshake succeeds or the client is
   * permanently rejected. A slow attempt continues concurrently with attempts on other nodes.
   */
  async dial(signal: Signal, avoid?: string): Promise<Connection> {
    using race = new Race(signal);
    if (avoid) this.#moveToEnd(avoid);
    this.#outage.start();
    try {
      for (let round = 0; ; round++) {
        for (const endpoint of this.endpoints) {
          race.throwIfAborted();
          if (race.pending.has(endpoint)) continue;
          await sleep(this.#config.responseTimeout / 2, race, this.#tryEndpoint(endpoint, race));
        }
        // A session with waiters but no holds ends after one second without a connection, so the
        // backoff stays well below one second.
        await sleep(backoff(round) / 2, race);
        this.#outage.report(this.lastErrors.join("; ") || `no response from ${this.endpoints.join(", ")}`);
        // Check for rejections once every endpoint has failed, even if attempts are still pending.
        // Attempts on unresponsive nodes overlap, so there may always be a pending attempt.
        if (this.endpoints.every((endpoint) => race.failed.has(endpoint))) {
          race.failed.clear();
          this.#handleRejections(await abortable(this.#readCredentials(), race));
        }
      }
    } catch (error) {
      // After a rejection, the outage continues with the next call.
      if (race.aborted) this.#outage.end();
      if (race.winner) return race.winner;
      throw error;
    }
  }

  /** Starts staggered attempts on the addresses that have none pending, and waits for them. */
  async #tryEndpoint(endpoint: string, race: Race): Promise<void> {
    this.#moveToEnd(endpoint);
    race.pending.add(endpoint);
    const used = await this.#readCredentials();
    const attempts: unknown[] = [];
    let isComplete = true;
    try {
      race.throwIfAborted();
      let addresses = await abortable(this.#resolver.resolve(parseEndpoint(endpoint).host, used.tls?.lookup), race);
      if (this.#config.credentials.loopbackOnly)
        addresses = requireLoopback(addresses, this.#config.endpoints.includes(endpoint));
      for (const ip of addresses) {
        if (race.pending.has(`${endpoint} ${ip}`)) {
          isComplete = false;
          continue;
        }
        const attempt = this.#tryAddress(endpoint, ip, used, race);
        attempts.push(attempt);
        await sleep(ATTEMPT_DELAY, race, attempt);
      }
    } catch (error) {
      attempts.push(error);
    }
    race.pending.delete(endpoint);
    const errors = await Promise.all(attempts);
    if (race.aborted || !isComplete) return;
    const error = errors.find((each) => each instanceof LockdError) ?? new AggregateError(errors);
    this.#failures.set(endpoint, { error, used });
    race.failed.add(endpoint);
  }

  /** Connects to an address, and returns the error if that fails. */
  async #tryAddress(endpoint: string, ip: string, used: CredentialState, race: Race): Promise<unknown> {
    let connection: Connection | undefined;
    race.pending.add(`${endpoint} ${ip}`);
    try {
      connection = new Connection(endpoint, used.tls, ip);
      const [cluster, incarnation] = this.#hadLeader ? [this.#cluster, this.#incarnation] : [NO_ID, NO_ID];
      const welcome = await abortable(connection.handshake(cluster, incarnation, used.credential), race);
      race.throwIfAborted();
      this.#handleWelcome(connection, welcome);
      this.#moveToEnd(endpoint);
      this.#failures.delete(endpoint);
      this.everConnected = true;
      race.winner = connection;
      race.abort(null);
      return undefined;
    } catch (error) {
      connection?.close();
      return error;
    } finally {
      race.pending.delete(`${endpoint} ${ip}`);
    }
  }

  /** Rereads the credentials. If that is slow, it returns the previous ones. */
  async #readCredentials(): Promise<CredentialState> {
    this.#reading ??= this.#startReading();
    await this.#reading;
    return this.#reloadCredentials();
  }

  #startReading(): Promise<void> {
    const read = this.#config.credentials.readFiles().then(() => {
      this.#reading = undefined;
      this.#readStart = Infinity;
      this.#reloadCredentials();
    });
    this.#readStart = performance.now();
    return sleep(this.#maxLookupWait, undefined, read);
  }

  /** Applies the last read of the files, and warns about each problem when it first appears. */
  #reloadCredentials(): CredentialState {
    const state = this.#config.credentials.reload();
    if (performance.now() - this.#readStart > SLOW_READ)
      state.problems.push("reading the certificate and credential files does not finish (they are not renewed)");
    // A read can finish after the client was closed and its files were deleted.
    const added = this.#closing?.aborted ? [] : state.problems.filter((problem) => !this.#problems.includes(problem));
    for (const problem of added) warn("LOCKD_CREDENTIALS", problem);
    this.#problems = state.problems;
    return state;
  }

  /** Throws if retrying cannot succeed. Called after all nodes have failed. */
  #handleRejections(current: CredentialState): void {
    const errors = [...this.#failures.values()].map(({ error }) => error);
    if (errors.some((error) => hasCode(error, "wrong-cluster"))) {
      // The cluster was restored or replaced: start again from the configured endpoints.
      this.#cluster = this.#incarnation = NO_ID;
      this.#updateEndpoints([]);
      return;
    }
    const rejections = errors
      .filter((error) => error instanceof LockdError)
      .filter(({ code }) => code !== "unavailable");
    const [cause] = rejections;
    if (cause && (!this.everConnected || rejections.length === errors.length) && !this.#awaitsRenewal(current)) {
      throw new LockdError(cause.code, this.lastErrors.join("; "), { cause });
    }
  }

  /**
   * Reports whether a renewal of the files may end the rejections: the files have changed since an
   * attempt or are still being read, or a client that used to work has an expired certificate or an
   * unreadable file.
   */
  #awaitsRenewal({ tls, credential }: CredentialState): boolean {
    if (this.#reading && performance.now() - this.#readStart <= SLOW_READ) return true;
    return [...this.#failures.values()].some(
      ({ used }) => used.tls !== tls || used.credential !== credential || (used.renewable && this.everConnected),
    );
  }

  #moveToEnd(endpoint: string): void {
    if (this.#endpoints.delete(endpoint)) this.#endpoints.add(endpoint);
  }
}

function shuffled(items: string[]): string[] {
  const result: string[] = [];
  for (const item of items) result.splice(Math.floor(Math.random() * (result.length + 1)), 0, item);
  return result;
}
