import { type Signal, signal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import type {
  LiveGpuView,
  LiveListEvent,
  LiveTaskTotals,
  LiveTaskView,
  NodeView,
  PaginationView,
  StatusView,
  TableSnapshot,
  TableUpdate,
  TrendView,
} from '../../src/client/client.ts';
import { TableMirror } from '../../src/client/table-mirror.ts';
import { type ApiError, isSignedOut, lostSince, request, whyRefused } from './api.ts';
import { useLive } from './live.ts';

/** Lists that the server keeps sending: their rows by the name of the list. */
interface LiveTables {
  readonly rows: Readonly<Record<string, readonly object[]>>;
  /** Name of the node that shows only what it knows itself; null: a controller tells. */
  readonly knownBy: string | null;
}

interface FollowedTables {
  /** As of the last frame of the screen; null before the first snapshot. */
  readonly tables: Signal<LiveTables | null>;
  /** Why they cannot be followed; null: nothing is wrong. */
  readonly error: Signal<ApiError | null>;
}

/** The server breaks every silence after 15 s; a connection that is silent for longer is none any more. */
const silenceMsMax = 40_000;
const retryMs = 2000;
/** Ages on the page grow also while nothing changes. */
const redrawMs = 5000;

const streams = new Map<string, LiveStream>();

/** Follows `/stream/…` for as long as somebody on the page does: all share one connection. */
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
  #users = 0;
  #frame = 0;
  #timer: number | undefined;
  #redraw: number | undefined;

  constructor(path: string) {
    this.#path = path;
  }

  /** Somebody on the page wants it. Returns how to let it go. */
  use(): () => void {
    this.#users += 1;
    if (this.#users === 1) {
      // It may have been let go since this part of the page was drawn.
      streams.set(this.#path, this);
      document.addEventListener('visibilitychange', this.#look);
      this.#redraw = window.setInterval(() => this.#draw(), redrawMs);
      this.#look();
    }
    return () => {
      this.#users -= 1;
      if (this.#users > 0) return;
      document.removeEventListener('visibilitychange', this.#look);
      window.clearInterval(this.#redraw);
      this.#close();
      streams.delete(this.#path);
    };
  }

  /** A page that nobody sees needs nothing, and takes up where it was when it is seen again. */
  readonly #look = (): void => {
    this.#close();
    if (!document.hidden && !isSignedOut.value) this.#open();
  };

  #open(): void {
    const mark = this.#path.includes('?') ? '&' : '?';
    const since = this.#lastId === '' ? '' : `${mark}since=${encodeURIComponent(this.#lastId)}`;
    const source = new EventSource(this.#path + since);
    this.#source = source;
    const take = (event: string, apply: (data: string) => void) =>
      source.addEventListener(event, ({ data, lastEventId }) => {
        this.#alive();
        this.#lastId = lastEventId;
        // Text of one event of the server.
        apply(data as string);
      });
    take('snapshot', (data) => this.#begin(data));
    take('device_update', (data) => this.#update(data));
    take('task_update', (data) => this.#update(data));
    take('heartbeat', () => {});
    source.addEventListener('error', () => {
      if (source.readyState === EventSource.CLOSED) void this.#ask();
      else lostSince.value ??= Date.now();
    });
    this.#alive();
  }

  #close(): void {
    this.#source?.close();
    this.#source = null;
    window.clearTimeout(this.#timer);
  }

  #alive(): void {
    window.clearTimeout(this.#timer);
    this.#timer = window.setTimeout(this.#look, silenceMsMax);
  }

  #begin(data: string): void {
    // The server's events follow its schema.
    const { known_by: knownBy = null, tables } = JSON.parse(data) as LiveListEvent<TableSnapshot>;
    this.#knownBy = knownBy;
    this.#mirrors = new Map(
      Object.entries(tables).map(([name, table]) => [name, new TableMirror(table)]),
    );
    // What a node shows by itself is no connection to the cluster.
    lostSince.value = knownBy === null ? null : (lostSince.value ?? Date.now());
    this.error.value = null;
    this.#drawLater();
  }

  #update(data: string): void {
    // The same.
    const { tables } = JSON.parse(data) as LiveListEvent<TableUpdate>;
    for (const [name, update] of Object.entries(tables)) this.#mirrors.get(name)?.apply(update);
    this.#drawLater();
  }

  /** Whatever comes until then is drawn at once, with the next frame of the screen. */
  #drawLater(): void {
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

  /** The stream was refused, and only an ordinary call says why. */
  async #ask(): Promise<void> {
    this.#close();
    const mark = this.#path.includes('?') ? '&' : '?';
    this.error.value = await whyRefused(`${this.#path}${mark}limit=0`);
    if (this.#users === 0 || isSignedOut.value || document.hidden) return;
    this.#timer = window.setTimeout(this.#look, retryMs);
  }
}

/** Every machine of the cluster and every GPU, as they are now. */
export interface LiveFleet {
  readonly nodes: readonly NodeView[];
  readonly gpus: readonly LiveGpuView[];
  /** Name of the node that shows only what it knows itself; null: a controller tells. */
  readonly knownBy: string | null;
}

/** What a controller does not say that is older than this page, during an upgrade. */
const unsaid = {
  node: { os: null, disk_usage: null, temperature: null },
  gpu: { used_by: [] },
} as const;

/** The fleet, live; null before it has come. */
export function useFleet(): { readonly fleet: LiveFleet | null; readonly error: ApiError | null } {
  const { tables, error } = useTables('/stream/devices');
  if (tables.value === null) return { fleet: null, error: error.value };
  const { rows, knownBy } = tables.value;
  // The rows of these tables are of these types, as the server says.
  const nodes = (rows['nodes'] ?? []) as readonly NodeView[];
  // So are these.
  const gpus = (rows['gpus'] ?? []) as readonly LiveGpuView[];
  const fleet = {
    nodes: nodes.map((node) => ({ ...unsaid.node, ...node })),
    gpus: gpus.map((gpu) => ({ ...unsaid.gpu, ...gpu })),
    knownBy,
  };
  return { fleet, error: error.value };
}

/** A page of the list of tasks as it is now. */
interface LiveTaskPage {
  readonly items: readonly LiveTaskView[];
  readonly pagination: PaginationView;
}

/** That page, live; null before it has come. */
export function useTaskPage(
  filter: Readonly<Record<string, string>>,
  { page, pageSize }: { readonly page: number; readonly pageSize: number },
): { readonly data: LiveTaskPage | null; readonly error: ApiError | null } {
  const query = new URLSearchParams({
    ...filter,
    page: String(page),
    page_size: String(pageSize),
  });
  const { tables, error } = useTables(`/stream/tasks?${query}`);
  if (tables.value === null) return { data: null, error: error.value };
  const { rows } = tables.value;
  // The rows of these tables are of these types, as the server says.
  const tasks = (rows['tasks'] ?? []) as readonly LiveTaskView[];
  // So are these.
  const [totals] = (rows['totals'] ?? []) as readonly LiveTaskTotals[];
  const total = totals?.total_items ?? tasks.length;
  const pages = Math.ceil(total / pageSize);
  return {
    data: {
      items: tasks.toSorted((left, right) => left.position - right.position),
      pagination: {
        page,
        page_size: pageSize,
        total_items: total,
        total_pages: pages,
        has_next: page < pages,
        has_previous: page > 1,
      },
    },
    error: error.value,
  };
}

/** How the cluster is, as read last; null before the first time. */
export const status = signal<StatusView | null>(null);

/** Keeps `status` up to date: called once, by what is above every page. */
export function useStatus(): void {
  useLive('status', async (abort) => {
    status.value = await request('GET /status', {}, { signal: abort });
  });
}

/** A trend has a point for each 30 seconds. */
const everyMs = 15_000;
/** A controller that has just started knows nothing yet. */
const firstEveryMs = 3000;

/** The last 15 minutes of each node, by its id, as read last. */
export const trends = signal<ReadonlyMap<string, TrendView>>(new Map());

/** Keeps `trends` up to date while a page shows them. */
export function useTrends(): void {
  const isKnown = [...trends.value.values()].some(({ cpu_usage: cpu }) => cpu.length > 0);
  useLive(
    'trends',
    async (abort) => {
      const views = await request('GET /trends', {}, { signal: abort });
      trends.value = new Map(views.map((view) => [view.node_id, view]));
    },
    isKnown ? everyMs : firstEveryMs,
  );
}
