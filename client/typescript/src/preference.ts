import { performance } from "node:perf_hooks";
import type { Fields } from "./wire.js";

/** The kind of node that a client connects to. If none is reachable, it uses any other node. */
export type Preference = "leader" | "learners";

/** How long a client avoids a node that has failed, in milliseconds. */
const FAILURE_PENALTY = 30_000;

interface Member {
  id: number;
  address: string;
  voter: boolean;
  /** A random number that stays the same for each node. It spreads clients evenly over a role. */
  order: number;
}

/** Ranks the nodes of a cluster for one client. */
export class NodeRanking {
  /** The node ID of the leader, or 0. */
  leader = 0;
  readonly #prefer: Preference;
  #members: Member[] = [];
  readonly #failedAt = new Map<number, number>();

  constructor(prefer: Preference) {
    this.#prefer = prefer;
  }

  update(leader: number, nodes: Fields[]): void {
    const orders = new Map(this.#members.map(({ id, order }) => [id, order]));
    this.leader = leader;
    this.#members = nodes.map((node) => {
      const id = node.number(0);
      return { id, address: node.string(2), voter: node.boolean(3), order: orders.get(id) ?? Math.random() };
    });
  }

  /** Makes `better` omit a node for a while. */
  penalize(id: number): void {
    for (const key of this.#failedAt.keys()) if (!this.#failedRecently(key)) this.#failedAt.delete(key);
    this.#failedAt.set(id, performance.now());
  }

  /**
   * Returns the nodes that rank above the current one, best first. A watch gains nothing from the
   * leader, so it always prefers another node.
   */
  better(current: number, forWatch: boolean): Member[] {
    return this.#above(current, forWatch).filter(({ id, address }) => address && !this.#failedRecently(id));
  }

  #above(current: number, forWatch: boolean): Member[] {
    const isLeader = ({ id }: Member) => id === this.leader;
    if (this.#prefer === "leader" && !forWatch) return current === this.leader ? [] : this.#members.filter(isLeader);
    if (this.#prefer === "leader" && current !== this.leader) return [];
    const load = (member: Member) => (isLeader(member) ? 2 : Number(member.voter));
    const ranked = this.#members.toSorted((a, b) => load(a) - load(b) || a.order - b.order);
    const position = ranked.findIndex(({ id }) => id === current);
    return position < 0 ? ranked : ranked.slice(0, position);
  }

  #failedRecently(id: number): boolean {
    return performance.now() - (this.#failedAt.get(id) ?? -Infinity) < FAILURE_PENALTY;
  }
}
