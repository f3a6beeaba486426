// The answers of the API, and the types that the page's files share. Only the type checker reads
// this file. Bytes that aren't UTF-8 come in the field that ends in `_base64`.

type Named = { name?: string; name_base64?: string };
type Keyed = { key?: string; key_base64?: string };
type Who = { session: string; owner: string; program: string; host: string | null; process: number | null };
type Lease = { ttl_ms: number; renewed_ms_ago: number };
type HostCount = { host: string; count: number };
type Claim = Who & {
  token: number;
  mode: string;
  note: string | null;
  claimed_wall_ms: number;
  granted_wall_ms: number | null;
};
type Holder = Claim & { lease: (Lease & { locks: number }) | null };
type Queue = Named & { election: boolean; permits: number | null; owning: number; waiting: number };
type LockRow = Queue & { waiting_since_wall_ms: number | null; holder: Claim };
type LockList = {
  locks: LockRow[];
  total: number;
  found: number;
  counts: { all: number; queued: number; elections: number };
  hosts: HostCount[];
};
/** A present hold has no `ended`. */
type Hold = Who & {
  token: number;
  claimed_wall_ms: number;
  from_wall_ms: number;
  to_wall_ms: number;
  ended?: "released" | "forced" | "expired" | "closed" | "gave_up";
  holder?: string;
  node?: Keyed | null;
  lost?: boolean;
  outcome?: "succeeded" | "failed" | null;
  explanation?: string;
  by?: string | null;
  reason?: string | null;
};
type HeldKey = Keyed & {
  note: string;
  token: number;
  since_wall_ms: number;
  remaining_ms: number | null;
  client: Who | null;
};
type LockStory = Queue & {
  keys: HeldKey[];
  key_count: number;
  keys_partial: boolean;
  holders: Holder[];
  waiters: Claim[];
  usual_hold_ms: number | null;
  history_since_wall_ms: number;
  history: Hold[];
  outages: Period[];
  gave_up: { claimed_wall_ms: number; to_wall_ms: number }[];
};

type Session = Who &
  Lease & {
    opened_wall_ms: number;
    holds: number;
    waits: number;
    keys: number;
    may_close: boolean;
    locks: (Named & { holds: boolean })[];
  };
type SessionList = { sessions: Session[]; total: number; found: number; hosts: HostCount[] };

type KeyFacts = Keyed & { version: number; mod_revision: number; modified_wall_ms: number; claim: boolean };
type KeyRow = KeyFacts & { preview: string | null; bytes: number; remaining_ms: number | null };
type Author = {
  cause: "client" | "session_expiry" | "key_expiry" | "cleanup";
  user: string | null;
  address: string | null;
  machine_token: boolean;
};
type Key = KeyFacts & {
  create_revision: number;
  value?: string;
  value_base64?: string;
  session: string | null;
  deleted?: boolean;
  author?: Author | null;
  value_lost?: boolean;
};
type Changes = { changes: Key[]; next: string | null; gaps: Period[]; partial: boolean; silent_members: number[] };
/** The page adds `record` if it has asked for versions from before the last compaction. */
type KeyHistory = { versions: Key[]; more: boolean; revision: number; record?: Changes };
type Folder = { prefix?: string; prefix_base64?: string; keys: number; more: boolean; modified_wall_ms: number | null };
type KeyList = { folders: Folder[]; keys: KeyRow[]; next: string | null; revision: number };
type Matches = {
  hosts: { host: string; holds: number; waits: number }[];
  locks: LockRow[];
  keys: KeyRow[];
  sessions: Session[];
  past_locks: (Hold & Named)[];
  deleted_keys: (Keyed & { deleted_wall_ms: number })[];
};

type MemberState = "leads" | "up" | "stopped" | "down";
type Member = {
  id: number;
  client_address: string;
  voter: boolean;
  reachable: boolean;
  leader?: number | null;
  waits_for?: string | null;
  not_ready?: string | null;
  unreached?: number[];
  links?: { to: number; round_trip_us: number; drops_large: boolean }[];
  removed?: boolean;
  alarms?: { kind: string; message: string; since_wall_ms: number }[];
  disk_full?: boolean;
  disk_free_bytes?: number;
  state_memory_bytes?: number;
  state_bytes_max?: number;
  version?: string;
  commit?: string;
  uptime_ms?: number;
};
type MemberHealth = {
  id: number;
  state: MemberState;
  since_wall_ms: number | null;
  page: string | null;
  behind_entries: number | null;
  sync_p99_ms: number | null;
  disk_total_bytes: number | null;
  files_checked_wall_ms: number | null;
  damage_findings: number | null;
  damage_repairs: number | null;
  leader_priority: number | null;
};
type Problem = {
  kind: string;
  severity: "critical" | "warning" | "notice";
  title: string;
  detail: string;
  since_wall_ms: number;
  node: number | null;
  lock: LockRow | null;
};
type Overview = {
  taken_wall_ms: number;
  led_wall_ms: number;
  leader_since_wall_ms: number | null;
  cluster_name: string;
  temporary: boolean;
  zookeeper_tree: boolean;
  cluster: { leader: number | null; term: number; revision: number; answered_by: number; members: Member[] };
  counts: { locks: number; sessions: number; keys: number; waiting: number; elections: number };
  queues: LockRow[];
  problems: Problem[];
  nodes: MemberHealth[];
};
type Measure = "writes" | "reads" | "write_p99_ms" | "sync_p99_ms" | "waiting";
type Sample = { wall_ms: number } & Record<Measure, number | null>;
type Period = { from_wall_ms: number; to_wall_ms: number };
type Leadership = {
  wall_ms: number;
  term: number;
  leader: number;
  previous: number | null;
  why: string;
  pause_ms: number | null;
  until_wall_ms: number | null;
};
type Timeline = Period & {
  started_wall_ms: number;
  step_ms: number;
  samples: Sample[];
  now: Sample | null;
  members: { id: number; spans: (Period & { state: MemberState })[] }[];
  leaders: Leadership[];
  outages: Period[];
};
type ClusterEvent = {
  wall_ms: number;
  kind: string;
  text: string;
  by: string | null;
  reason: string | null;
  lock: Named | null;
  token: number | null;
};

type Span = { prefix?: string; key?: string; from?: string; to?: string | null };
type User = {
  principal: string;
  roles: string[];
  machine: boolean;
  enforced: boolean;
  may: { admin: boolean; read: Span[]; write: Span[]; lock: Span[] };
};

type Caller = {
  identity: string;
  user: string | null;
  address: string;
  calls: { protocol: string; method: string; requests: number }[];
  prefixes: { prefix?: string; prefix_base64?: string; requests: number }[];
} & Record<"requests" | "refusals" | "bytes_in" | "bytes_out" | "watches" | "sessions", number>;
type Top = {
  callers: Caller[];
  more: boolean;
  window_ms: number;
  requests: number;
  missed_requests_max: number;
  silent_members: number[];
  older_members: number[];
};

type Params = Record<string, string | undefined>;
/** `#/PART/NAME?PARAMS`. The name and `encoded` stay percent-encoded: they may be any bytes. */
type Place = { part: string; name: string; params: Params; encoded: Params };
/** A page loads its data at each refresh, and draws it. `badge` goes into the navigation. */
type Page<Data = any> = {
  load(place: Place): Promise<Data>;
  view(data: Data, place: Place, overview: Overview): unknown;
  badge?(data: Data, place: Place): unknown;
};

type Column<Row> = {
  head: string;
  cell(row: Row, index: number): unknown;
  /** CSS classes. `top`, `top-end`, `below` and `below-end` place the cell on a phone. */
  kind?: string;
  width?: number | string;
  /** The server's name for this order. */
  sort?: string;
};
type Table<Row> = {
  /** Unique on its page. */
  label: string;
  rows: Row[];
  columns: Column<NoInfer<Row>>[];
  key(row: NoInfer<Row>): string | number;
  empty?: unknown;
  kind?: string;
  /** The order in effect. Without it the heads don't sort. */
  sorted?: string;
  selected?: string | number;
  host?(row: Row): string | null;
  group?(row: Row): string;
  groupHead?(group: string): unknown;
};

type Action = {
  title: string;
  /** The effect, and any fields. */
  body: unknown;
  /** Goes below the body, and follows the fields. */
  review?(fields: Params): unknown;
  verb: string;
  /** Marks an action that can't be undone. */
  final?: boolean;
  command(fields: Params): string;
  /** Reads the state, and returns the body for it. An open dialog calls this after each refresh. */
  follow?(): Promise<unknown>;
  /** Performs the action, and returns the sentence that reports it. The user may call it again. */
  send(fields: Params): Promise<string>;
};
