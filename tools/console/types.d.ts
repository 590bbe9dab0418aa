// Types that only the type checker needs: the API documents that the console reads, and the elements that h() builds.

/** Documents of the HTTP API, as docs/reference/api.md and docs/reference/admin-api.md describe them. A field with ? can be absent. */
declare namespace Api {
  interface Member {
    id: string;
    zone: string;
    weight: number;
    http: string;
    peer: string;
    gossip: string;
    status: 'joining' | 'up' | 'leaving' | 'removed';
    reachable: boolean;
    partitions: number;
    replicas: number;
  }
  interface Cluster {
    name: string;
    partitions: number;
    node: string;
    version: number;
    moving: boolean;
    members: Member[];
    file?: string;
    horizons?: Horizon[];
  }
  interface Horizon {
    keyspace: string;
    seconds: number;
    shortened_by?: string;
  }
  interface Ring {
    partitions: number;
    n: number;
    primaries: string[][];
  }
  interface Transfer {
    from: string;
    to: string;
    state: 'waiting' | 'running' | 'done';
    partitions: number;
    keys: number;
    keys_total: number;
    bytes: number;
    bytes_total: number;
    rate: number;
    eta_seconds?: number;
  }
  /** A member whose change is not complete. */
  interface Waiting {
    node: string;
    keyspace?: string;
    status: string;
    for: string;
    now?: string;
    since?: string;
    blocked: boolean;
  }
  interface Transfers {
    moving: boolean;
    transfers: Transfer[];
    waiting: Waiting[];
  }
  /** What a membership change moves. */
  interface CopiesLeft {
    keyspace: string;
    n: number;
    w: number;
    left: number;
    lost_partitions?: number;
    writes_at_risk?: boolean;
  }
  interface Plan {
    change: string;
    node: string;
    status: string;
    replaces?: string;
    replaces_status?: 'leaving' | 'removed';
    copies?: CopiesLeft[];
    cancelled?: Record<string, string>;
    sets_aside?: boolean;
    partitions: number;
    keys: number;
    bytes: number;
    moves: { from: string; to: string; partitions: number; keys: number; bytes: number }[];
  }
  /** Health of one member. Without `disk`, it did not answer: see `error`. */
  interface Health {
    id: string;
    reachable: boolean;
    error?: string;
    release?: string;
    ready?: boolean;
    reason?: string;
    disk?: {
      data_bytes: number;
      free_bytes: number;
      watermark_bytes: number;
      full: boolean;
      stalled?: string;
      corrupt_reads: number;
      corrupt_pending: number;
    };
    hints?: { for: string; count: number; bytes: number; oldest_seconds: number }[];
    quarantined?: string[];
    reused_contexts?: string[];
    requests?: { reads: number; writes: number; errors: number; seconds: Record<string, number> };
    merges?: { calls: number; failures: number; trials: number };
    clock_seconds?: number;
  }
  interface NodeUsage {
    id: string;
    error?: string;
    keyspaces: KeyspaceUsage[];
  }
  interface KeyspaceUsage {
    name: string;
    generation: number;
    reads: number;
    writes: number;
    batches: number;
    batch_lines: number;
    overloaded: number;
    over_quota: number;
    other_errors: number;
    request_seconds: number;
    received_bytes: number;
    sent_bytes: number;
    merge_seconds: number;
    stored_bytes: number;
    estimated?: boolean;
    max_bytes?: number;
    history_bytes: number;
  }
  interface Trash {
    keyspaces: TrashedKeyspace[];
    retention_seconds: number;
    disabled?: string;
  }
  interface TrashedKeyspace {
    name: string;
    generation: number;
    dropped_at: string;
    held?: boolean;
    restoring?: boolean;
  }
  interface Keyspace {
    name: string;
    n: number;
    r: number;
    w: number;
    local_r?: boolean;
    local_w?: boolean;
    conflict: 'siblings' | 'lww' | 'resolver';
    durability: string;
    max_value_bytes: number;
    ancestors: boolean;
    strict?: boolean;
    max_bytes?: number;
    stale_writes: 'refuse' | 'keep';
    ttl?: string;
    generation: number;
    resolver_sha256?: string;
    resolver_kind?: ResolverKind;
    resolver_name?: string;
    in_restore?: boolean;
    last_backup?: string;
    moving?: boolean;
    stats?: { keys: number; bytes: number; conflicts: number };
  }
  /** A key as JSON has it: bytes that are not UTF-8 come in base64. */
  interface Named {
    key?: string;
    key_base64?: string;
  }
  interface Sibling {
    value_base64?: string;
    content_type?: string;
    time: string;
    deleted?: boolean;
    expires?: string;
    meta?: Record<string, string>;
    dots?: string[];
  }
  /** One key of a listing with `meta=true`. With `values=true`, it has a value or siblings, too. */
  interface Entry extends Named {
    value_base64?: string;
    content_type: string;
    time: string;
    size: number;
    sibling_count: number;
    siblings?: Sibling[];
    merged?: string;
    deferred?: number;
  }
  interface Listing {
    keys: Entry[];
    next: string | null;
  }
  interface Version {
    dots: string[];
    kind?: string;
    deferred?: boolean;
    replaced?: string[];
    time: string;
    deleted: boolean;
    expired?: boolean;
    size: number;
    sha256: string;
    content_type?: string;
  }
  interface Replica {
    node: string;
    role: string;
    hint_for?: string;
    reachable: boolean;
    context: Record<string, number>;
    versions: Version[];
    past?: Version[];
  }
  interface Difference {
    path?: string;
    before?: string;
    after?: string;
  }
  interface Differences {
    diff?: Difference[];
    diff_omitted?: number;
  }
  interface HistoryVersion extends Differences {
    dot: string;
    time: string;
    kind: 'put' | 'delete' | 'checkpoint' | 'erased';
    preview?: string;
    concurrent?: boolean;
    merge?: { sides: HistorySide[]; sides_omitted?: number };
  }
  interface HistorySide extends Differences {
    dot: string;
    time: string;
    deleted?: boolean;
    preview?: string;
  }
  interface KeyHistory {
    versions: HistoryVersion[];
    complete: boolean;
    truncated?: boolean;
  }
  interface Correction extends Differences {
    outcome: 'changed' | 'would_change' | 'unchanged' | 'already_reverted';
  }
  interface ExplainValue {
    dots?: string[];
    deleted?: boolean;
    size: number;
    preview?: string;
    diff?: Difference[];
    diff_omitted?: number;
  }
  interface Step {
    base?: ExplainValue;
    sides: ExplainValue[];
    result?: ExplainValue;
    output?: string;
  }
  interface Write {
    kind: string;
    time: string;
    base?: ExplainValue;
    value: ExplainValue;
  }
  interface Explained {
    partition: number;
    preference_list: string[];
    replicas: Replica[];
    actors: Record<string, string>;
    result: {
      status: number;
      siblings: number;
      merge?: {
        resolver: string;
        outcome: string;
        micros?: number;
        inexact?: string;
        detail?: string;
        output?: string;
      };
      deferred?: string[];
      replay?: number;
    };
    changes?: { steps?: Step[]; steps_omitted?: number; writes?: Write[] };
    changes_hidden?: boolean;
  }
  /** Result of a law check. `law` and the fields after it are those of the counterexample. */
  interface Check {
    outcome: 'lawful' | 'unlawful' | 'inconclusive' | 'untested';
    detail: string;
    tested: number;
    failed: number;
    law?: string;
    equation?: string;
    inputs_base64?: (string | null)[];
    outputs_base64?: (string | null)[];
    ancestor_base64?: string;
    loss?: string;
    findings?: string[];
    question?: string;
    laws?: Record<string, number>;
  }
  type ResolverKind = 'builtin' | 'rules' | 'script' | 'module';
  interface ResolverSource {
    version: number;
    sha256: string;
    kind: ResolverKind;
    name?: string;
    text?: string;
    reconstructed?: boolean;
  }
  interface ResolverVersion {
    config_size?: number;
    kind?: ResolverKind;
    name?: string;
    version: number;
    sha256: string;
    size: number;
    time: string;
    builtin?: string;
    active?: boolean;
    old_engine?: boolean;
    from_file?: boolean;
    check?: { outcome: Check['outcome'] | 'off'; detail?: string; findings?: string[] };
  }
  interface Candidate {
    kind?: ResolverKind;
    config_size?: number;
    sha256: string;
    time: string;
    size: number;
    builtin?: string;
    check: Check;
    /** Only in the response to an upload. */
    warnings?: string[];
  }
  interface Resolver {
    active?: ResolverVersion | null;
    history: ResolverVersion[];
    calls: number;
    failures: number;
    errors?: Record<string, number>;
    purposes?: Record<string, { calls: number; failures: number; micros: number }>;
    latency_micros: { mean: number; max: number };
    quarantine?: { since: string; code: string; reason: string };
    certificate?: Check;
    candidates: Candidate[];
    shadow?: string;
  }
  interface Shadow {
    calls: number;
    equal: number;
    different: number;
    failures: number;
    nodes: Record<string, { examples?: ShadowExample[] }>;
  }
  interface ShadowExample extends Named {
    active: ShadowResult;
    candidate: ShadowResult;
  }
  interface ShadowResult {
    status: string;
    value_base64?: string;
    error?: string;
    detail?: string;
  }
  interface Conflict extends Named {
    count: number;
    age_seconds: number;
    why?: string;
    detail?: string;
    merged?: string;
  }
  interface TrySibling {
    value_base64: string;
    content_type: string;
    time_ms: number;
    deleted: boolean;
  }
  interface Trial {
    output?: string;
    warning?: string;
    inputs?: { siblings: TrySibling[]; ancestor?: TrySibling; calls?: number };
    status: 'value' | 'deleted' | 'keep' | 'error';
    value_base64?: string;
    content_type?: string;
    fuel: number;
    micros: number;
    error?: string;
    detail?: string;
  }
  interface Who {
    name: string;
    role: 'read' | 'write' | 'admin';
    keyspaces: string[] | null;
  }
}

/** What h() accepts as a child: text, nodes and lists of them. Empty ones are left out. */
type Child = string | Node | false | null | undefined | Child[];

/** Event of an element that the console built, whose type the handler knows. */
type On<E extends Event, T extends Element = HTMLElement> = (event: E & { currentTarget: T }) => void;

/** Attributes and event handlers of h(). */
interface Props {
  [name: string]: unknown;
  onclick?: On<MouseEvent, HTMLButtonElement>;
  onsubmit?: On<SubmitEvent, HTMLFormElement>;
  onchange?: On<Event, HTMLInputElement & HTMLSelectElement>;
  oninput?: On<Event, HTMLInputElement & HTMLTextAreaElement>;
  onkeydown?: On<KeyboardEvent>;
  ondragover?: On<DragEvent>;
  ondragleave?: On<DragEvent>;
  ondrop?: On<DragEvent>;
}

/** The element that a selector such as p.soft builds. */
type Built<S extends string> = S extends `${infer Tag}.${string}` ? Tagged<Tag> : Tagged<S>;
type Tagged<T extends string> = T extends keyof HTMLElementTagNameMap ? HTMLElementTagNameMap[T] : HTMLElement;

/** What every page gets: `rest` and `query` are the parts of its address, `signal` aborts when the page is left. */
interface Visit {
  signal: AbortSignal;
  keyspaces: Api.Keyspace[];
  rest: string[];
  query: URLSearchParams;
}
