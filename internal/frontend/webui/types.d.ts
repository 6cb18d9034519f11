// Response types of the JSON API. Only the fields that the web UI uses are declared.

export interface ClientInfo {
  identity: string;
  host: string;
  pid: number;
}

export interface Summary {
  name: string;
  slots?: number;
  held: number;
  waiting: number;
  newest_token: number;
}

export interface HeldSummary extends Summary, ClientInfo {
  held_ms: number;
}

export interface Locks {
  locks: (Summary & Partial<HeldSummary>)[];
  groups?: string[];
  next?: string;
}

export interface Holder extends ClientInfo {
  mode: string;
  token: number;
  held_ms: number;
  left_ms?: number;
  ended?: string;
  lease?: string;
  names: string[];
  value?: string;
}

export interface Waiter extends ClientInfo {
  mode: string;
  waited_ms: number;
  left_ms?: number;
  names: string[];
}

export interface Lock extends Summary {
  previous: string;
  holders: Holder[];
  waiters: Waiter[];
  why: { obstacle: string; text: string; expected_ms: number; holds: number };
}

export interface PastHold extends ClientInfo {
  token: number;
  began: string;
  ended?: string;
  how?: string;
}

export interface History {
  since: string;
  holds: PastHold[];
}

export interface Minute {
  waited_ms: number;
  longest_ms: number;
  held_ms: number;
}

export interface Timeline {
  step_ms: number;
  /** Elapsed part of the last minute. */
  last_ms: number;
  minutes: Minute[];
}

export interface Contention extends ClientInfo {
  name: string;
  waited_ms: number;
  longest_ms: number;
  granted: number;
  waiting: number;
  held: number;
  held_ms: number;
}

export interface Top {
  window_ms: number;
  locks: Contention[];
}

export interface Session extends ClientInfo {
  id: string;
  ttl_ms: number;
}

export interface Sessions {
  sessions: Session[];
  next?: number;
}

export interface Cluster {
  status: {
    node: string;
    version: string;
    leader: string;
    nodes: { name: string; id?: string; voter: boolean }[];
    /** Time until a restored cluster starts to grant locks. */
    grants_in_ms?: number;
    locks: number;
    holds?: number;
    waiters?: number;
    sessions: number;
    disk?: { free_bytes: number; full: boolean };
  };
  gossip: { name: string; id: string; status: string; build?: string }[];
  health: {
    voters: number;
    healthy_voters: number;
    /** Number of further voter failures that the cluster tolerates. */
    margin: number;
    servers: { id: string; role: string; fit: boolean; behind: number; silent_ms: number }[];
  } | null;
  restricted?: boolean;
}

export interface Me {
  identity: string;
  /** Whether access rules are enabled. */
  rules: boolean;
  may?: { verb: string; prefix: string }[];
}

export interface Problem {
  detail?: string;
  code?: string;
}
