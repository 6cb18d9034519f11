// Response types of the JSON API. Only the fields that the web UI uses are declared.

export interface ClientInfo {
  identity: string;
  host: string;
  pid: number;
  session?: string;
}

export interface Origin {
  program?: string;
  /** The authenticated identity. */
  account?: string;
  trace_id?: string;
  /** True if the request campaigns in an election, or is that of a pool's member. */
  candidate?: boolean;
}

export interface Result {
  outcome?: string;
  exit_code?: number;
  message?: string;
}

export interface Liveness {
  state: string;
  keepalive_age_ms: number;
  disconnected_ms?: number;
  expires_in_ms?: number;
}

export interface Break {
  by: string;
  account?: string;
  reason: string;
}

export interface PendingBreak extends Break {
  /** Time of the request. The web UI adds it from the history. */
  at?: string;
  deadline_in_ms: number;
}

export interface Summary {
  name: string;
  kind?: string;
  slots?: number;
  held: number;
  waiting: number;
  newest_token: number;
}

export interface ListedHolder extends ClientInfo, Origin, Result {
  /** As in Holder. */
  retained?: string;
  held_ms: number;
  breaking?: boolean;
  liveness?: Liveness;
}

export interface GroupTotals {
  locks: number;
  held: number;
  waiting: number;
  oldest_held_ms: number;
  partial?: boolean;
}

export interface Locks {
  locks: (Summary & { holder?: ListedHolder })[];
  groups?: string[];
  group_totals?: Record<string, GroupTotals>;
  next?: string;
}

interface LockRequest extends ClientInfo, Origin {
  mode: string;
  left_ms?: number;
  names: string[];
  value?: string;
  value_base64?: string;
  liveness?: Liveness;
}

export interface Holder extends LockRequest, Result {
  token: number;
  held_ms: number;
  ended?: string;
  /** End reason of a hold that remains only for its minimum hold time or a delayed release. */
  retained?: string;
  worked_ms?: number;
  worked_at_most?: boolean;
  lease?: string;
  /** True if a gateway holds the lock for a Redis or Kubernetes client. */
  key?: boolean;
  no_expiry?: boolean;
  restored?: boolean;
  slot_numbers?: number[];
  /** Number of shards that a member of a pool keeps. */
  shards?: number;
  pool_count?: number;
  break?: PendingBreak;
}

export interface Waiter extends LockRequest {
  waited_ms: number;
  /** True if the request is that of a job's standby. */
  standby?: boolean;
  priority?: number;
  slot_count?: number;
}

export interface Why {
  obstacle: string;
  text: string;
  expected_ms: number;
  holds: number;
  typical_hold_ms?: number;
  typical_hold_samples?: number;
  unusually_long?: boolean;
}

export interface Lock extends Summary {
  previous: string;
  holders: Holder[];
  waiters: Waiter[];
  why: Why;
  pool?: PoolStatus;
}

export interface PoolStatus {
  name: string;
  size: number;
  settle_ms: number;
  free: number;
  member_count: number;
  waiting: number;
  /** Includes the overdue shards. */
  moving: number;
  overdue: number;
  delayed: number;
}

export interface PoolItem extends Partial<ClientInfo> {
  name: string;
  state: string;
  token?: number;
  /** Token of the holder's membership. */
  member?: number;
}

export interface Pool extends PoolStatus {
  members: Holder[];
  items: PoolItem[];
}

export interface PastHold extends ClientInfo, Origin, Result {
  name: string;
  mode: string;
  token: number;
  lease?: boolean;
  waited_ms: number;
  began_ms: number;
  began_estimated?: boolean;
  ended_ms?: number;
  how?: string;
  waited_unknown?: boolean;
  holder_state?: string;
  /** True if the hold remained after its holder had stopped. */
  retained?: boolean;
  worked_ms?: number;
  worked_at_most?: boolean;
  free_at_ms?: number;
  break?: Break & { at: string };
  first_break?: Break & { at: string };
}

export interface FailedWait extends ClientInfo, Origin {
  name: string;
  mode: string;
  began_ms: number;
  ended_ms: number;
  outcome: string;
  standby?: boolean;
}

export interface RecordSummary {
  name: string;
  from: string;
  to: string;
  count: number;
  longest_ms: number;
}

export interface HoldSummary extends RecordSummary {
  held_ms: number;
  waited_ms: number;
  longest_wait_ms: number;
  /** True if the two wait figures may omit some holds. */
  waited_unknown?: boolean;
}

export interface WaitSummary extends RecordSummary {
  waited_ms: number;
}

export interface History {
  silent: string[];
  outdated?: string[];
  holds: PastHold[];
  coverage: { from: string; to: string }[];
  truncated: boolean;
  cutoff?: string;
  later_gaps?: { from: string; to: string }[];
  summaries: HoldSummary[];
  wait_summaries?: WaitSummary[];
  failed_waits: FailedWait[];
}

export interface JobRun extends ClientInfo, Origin, Result {
  token: number;
  duration_ms: number;
  ended?: string;
}

export interface Job {
  name: string;
  status: string;
  failing: boolean;
  schedule?: string;
  interval_ms?: number;
  last_success?: string;
  due?: string;
  missed?: string;
  last_run?: JobRun;
  running?: JobRun;
}

export interface JobTable {
  full: boolean;
  total: number;
  total_failing: number;
  jobs: Job[];
  next?: string;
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

export interface Session extends ClientInfo, Origin {
  id: string;
  ttl_ms: number;
  grace_ms?: number;
  liveness?: Liveness;
}

export interface SessionDetail extends Session {
  holds: { names: string[]; token: number; mode: string; held_ms: number }[];
  waits: { names: string[]; mode: string; waited_ms: number }[];
  more?: boolean;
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
    servers: {
      id: string;
      role: string;
      fit: boolean;
      behind: number;
      silent_ms: number;
      disk?: string;
      link_error?: string;
      overloaded?: boolean;
      /** A checksum of the node's access rules, or "none". */
      access_rules?: string;
    }[];
    warnings?: { check: string; message: string; advice: string }[];
  } | null;
  restricted?: boolean;
  /** Names of the nodes that do not respond. It is set only without a leader. */
  unreachable?: string[];
  /** The lockd version of each responsive node, by ID. */
  versions?: Record<string, string>;
}

export interface Me {
  cluster_name: string;
  identity: string;
  /** Whether access rules are enabled. */
  rules: boolean;
  may?: { verb: string; prefix: string }[];
  no_leader?: boolean;
}

export interface Problem {
  detail?: string;
  code?: string;
}
