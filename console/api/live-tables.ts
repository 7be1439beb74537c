/**
 * Live cluster data for the views. Pages of the node and job lists are mirrored from server-sent
 * event streams (a snapshot followed by updates). The cluster status is polled.
 */

import { type Signal, signal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import type {
  ListedGpuView,
  ListedNodeView,
  LiveJobTotals,
  LiveJobView,
  LiveListEvent,
  NodeListTotals,
  StatusView,
  TableSnapshot,
  TableUpdate,
} from '../../src/client/client.ts';
import { TableMirror } from '../../src/client/table-mirror.ts';
import type { NodeListQuery } from '../../src/core/nodes/inventory/model/node-list.ts';
import {
  type ApiError,
  firstEvent,
  isSignedOut,
  lostSince,
  probeStreamError,
  request,
} from './api.ts';
import { useLive } from './live.ts';
import { withProof } from './session-proof.ts';

/** The current rows of a stream's tables, by table name. */
interface LiveTables {
  readonly rows: Readonly<Record<string, readonly object[]>>;
  /**
   * Null if the data comes from the controller. If the controller is unreachable, the name of the
   * node that responded with its own view of the cluster.
   */
  readonly knownBy: string | null;
}

interface FollowedTables {
  /** Updated at most once per animation frame; null before the first snapshot. */
  readonly tables: Signal<LiveTables | null>;
  /** Why the stream was rejected; null if it is healthy. */
  readonly error: Signal<ApiError | null>;
}

/**
 * The server sends a heartbeat after 15 s of inactivity. A stream silent for this long is reopened.
 */
const idleTimeoutMs = 40_000;
const retryMs = 2000;
/** Re-render at this interval even without updates, so that relative times stay current. */
const redrawMs = 5000;

const streams = new Map<string, LiveStream>();

/**
 * Subscribes to a `/stream/…` path while the component is mounted. Subscribers share one
 * connection.
 */
function useTables(path: string): FollowedTables {
  const stream = streams.get(path) ?? new LiveStream(path);
  streams.set(path, stream);
  useEffect(() => stream.use(), [path]);
  return stream;
}

class LiveStream implements FollowedTables {
  readonly tables = signal<LiveTables | null>(null);
  readonly error = signal<ApiError | null>(null);
  readonly #path: string;
  #source: EventSource | null = null;
  #mirrors = new Map<string, TableMirror<object>>();
  #knownBy: string | null = null;
  #lastId = '';
  #subscribers = 0;
  #frame = 0;
  #timer: number | undefined;
  #redraw: number | undefined;

  constructor(path: string) {
    this.#path = path;
  }

  /** Adds a subscriber. Returns a function that removes it. */
  use(): () => void {
    this.#subscribers += 1;
    if (this.#subscribers === 1) {
      // Register the stream again: its last subscriber may have removed it from the map after this
      // component rendered.
      streams.set(this.#path, this);
      document.addEventListener('visibilitychange', this.#reconnect);
      this.#redraw = window.setInterval(() => this.#draw(), redrawMs);
      this.#reconnect();
    }
    return () => {
      this.#subscribers -= 1;
      if (this.#subscribers > 0) return;
      document.removeEventListener('visibilitychange', this.#reconnect);
      window.clearInterval(this.#redraw);
      this.#close();
      streams.delete(this.#path);
    };
  }

  /**
   * Reopens the stream, resuming from the last event ID. The stream stays closed while the tab is
   * hidden.
   */
  readonly #reconnect = (): void => {
    this.#close();
    if (!document.hidden && !isSignedOut.value) this.#open();
  };

  #open(): void {
    const separator = this.#path.includes('?') ? '&' : '?';
    const since =
      this.#lastId === '' ? '' : `${separator}since=${encodeURIComponent(this.#lastId)}`;
    const source = new EventSource(withProof(this.#path + since));
    this.#source = source;
    const on = (event: string, apply: (data: string) => void) =>
      source.addEventListener(event, ({ data, lastEventId }) => {
        this.#resetIdleTimer();
        this.#lastId = lastEventId;
        // The data of a server-sent event is always a string.
        apply(data as string);
      });
    on('snapshot', (data) => this.#onSnapshot(data));
    on('device_update', (data) => this.#onUpdate(data));
    on('task_update', (data) => this.#onUpdate(data));
    on('heartbeat', () => {});
    source.addEventListener('error', () => {
      if (source.readyState === EventSource.CLOSED) void this.#onRejected();
      else lostSince.value ??= Date.now();
    });
    this.#resetIdleTimer();
  }

  #close(): void {
    this.#source?.close();
    this.#source = null;
    window.clearTimeout(this.#timer);
  }

  #resetIdleTimer(): void {
    window.clearTimeout(this.#timer);
    this.#timer = window.setTimeout(this.#reconnect, idleTimeoutMs);
  }

  #onSnapshot(data: string): void {
    // Event payloads follow the API schema.
    const { known_by: knownBy = null, tables } = JSON.parse(data) as LiveListEvent<TableSnapshot>;
    this.#knownBy = knownBy;
    this.#mirrors = new Map(
      Object.entries(tables).map(([name, table]) => [name, new TableMirror(table)]),
    );
    // A node serves its local view only when it cannot reach the controller.
    lostSince.value = knownBy === null ? null : (lostSince.value ?? Date.now());
    this.error.value = null;
    this.#scheduleRender();
  }

  #onUpdate(data: string): void {
    // Event payloads follow the API schema.
    const { tables } = JSON.parse(data) as LiveListEvent<TableUpdate>;
    for (const [name, update] of Object.entries(tables)) this.#mirrors.get(name)?.apply(update);
    this.#scheduleRender();
  }

  /** Coalesces updates into one render on the next animation frame. */
  #scheduleRender(): void {
    if (this.#frame !== 0) return;
    this.#frame = requestAnimationFrame(() => {
      this.#frame = 0;
      this.#draw();
    });
  }

  #draw(): void {
    if (this.#mirrors.size === 0) return;
    const rows = [...this.#mirrors].map(([name, mirror]) => [name, mirror.rows] as const);
    this.tables.value = { rows: Object.fromEntries(rows), knownBy: this.#knownBy };
  }

  /** Handles a rejected stream: fetches the reason with a plain request and schedules a retry. */
  async #onRejected(): Promise<void> {
    this.#close();
    const separator = this.#path.includes('?') ? '&' : '?';
    this.error.value = await probeStreamError(`${this.#path}${separator}limit=0`);
    if (this.#subscribers === 0 || isSignedOut.value || document.hidden) return;
    this.#timer = window.setTimeout(this.#reconnect, retryMs);
  }
}

/** A GPU and its node. A node without GPUs has one row with a null `gpu`. */
export interface HardwareRow {
  readonly node: ListedNodeView;
  readonly gpu: ListedGpuView | null;
}

/** The current contents of one page of a node list. */
export interface LiveNodePage {
  readonly nodes: readonly ListedNodeView[];
  /** The matching GPUs of `nodes`, in the same order. */
  readonly rows: readonly HardwareRow[];
  readonly totals: NodeListTotals;
  /** See `LiveTables`. */
  readonly knownBy: string | null;
}

/** Subscribes to one page of a node list. `data` is null until the first snapshot arrives. */
export function useNodePage(query: Partial<NodeListQuery>): {
  readonly data: LiveNodePage | null;
  readonly error: ApiError | null;
} {
  const { tables, error } = useTables(nodeListPath(query));
  return { data: tables.value && nodePageOf(tables.value), error: error.value };
}

function nodeListPath(query: Partial<NodeListQuery>): string {
  const entries = Object.entries(query).map(([name, value]) => [name, String(value)]);
  return `/stream/node-list?${new URLSearchParams(entries)}`;
}

function nodePageOf({ rows: tables, knownBy }: LiveTables): LiveNodePage | null {
  // The stream's schema defines the row type of each table.
  const current = tables as {
    readonly nodes?: readonly ListedNodeView[];
    readonly gpus?: readonly ListedGpuView[];
    readonly totals?: readonly NodeListTotals[];
  };
  const { nodes = [], gpus = [], totals: [totals] = [] } = current;
  if (totals === undefined) return null;
  const sorted = nodes.toSorted(byPosition);
  const gpusOf = Map.groupBy(gpus.toSorted(byPosition), (gpu) => gpu.node_id);
  const rows = sorted.flatMap((node) =>
    (gpusOf.get(node.id) ?? [null]).map((gpu) => ({ node, gpu })),
  );
  return { nodes: sorted, rows, totals, knownBy };
}

/** Reads one page of a node list once. */
export async function readNodePage(query: Partial<NodeListQuery>): Promise<LiveNodePage | null> {
  // Event payloads follow the API schema.
  const { tables } = (await firstEvent(nodeListPath(query))) as LiveListEvent<TableSnapshot>;
  const rows = Object.entries(tables).map(
    ([name, it]) => [name, new TableMirror<object>(it).rows] as const,
  );
  return nodePageOf({ rows: Object.fromEntries(rows), knownBy: null });
}

/** Subscribes to the totals of the whole cluster, which every page of a node list includes. */
export function useNodeTotals(): Pick<LiveNodePage, 'totals' | 'knownBy'> | null {
  return useNodePage({ page_size: 1 }).data;
}

function byPosition(left: { readonly position: number }, right: { readonly position: number }) {
  return left.position - right.position;
}

/** The current contents of one page of the job list. */
export interface LiveJobPage {
  readonly jobs: readonly LiveJobView[];
  readonly totals: LiveJobTotals;
}

/** Subscribes to one page of the job list. `data` is null until the first snapshot arrives. */
export function useJobPage(
  filter: Readonly<Record<string, string>>,
  { page, pageSize }: { readonly page: number; readonly pageSize: number },
): { readonly data: LiveJobPage | null; readonly error: ApiError | null } {
  const query = new URLSearchParams({ ...filter, page: String(page), page_size: String(pageSize) });
  const { tables, error } = useTables(`/stream/jobs?${query}`);
  // The stream's schema defines the row type of each table.
  const { jobs = [], totals: [totals] = [] } = (tables.value?.rows ?? {}) as {
    readonly jobs?: readonly LiveJobView[];
    readonly totals?: readonly LiveJobTotals[];
  };
  return { data: totals ? { jobs: jobs.toSorted(byPosition), totals } : null, error: error.value };
}

/** The latest cluster status; null until the first response. */
export const status = signal<StatusView | null>(null);

/**
 * Polls the cluster status into `status`. Only the top bar calls this hook; other components read
 * the signal.
 */
export function useStatus(): void {
  useLive('status', async (abort) => {
    status.value = await request('GET /status', {}, { signal: abort });
  });
}
