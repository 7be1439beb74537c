import { setTimeout as delay } from 'node:timers/promises';
import type { LiveGpuView } from '../cluster/inventory/api.ts';
import type { NodeView } from '../cluster/nodes/api.ts';
import type {
  LiveListEvent,
  TableSnapshot,
  TableUpdate,
} from '../platform/http/model/live-table.ts';
import { type ReconnectOptions, reconnecting, signalOption } from './reconnecting.ts';
import { TableMirror } from './table-mirror.ts';
import type { Transport } from './transport.ts';

/** The fleet as it is now. What has not changed since the last time is the same object. */
export interface FollowedDevices {
  readonly nodes: readonly NodeView[];
  readonly gpus: readonly LiveGpuView[];
  /** Name of the node that shows what it knows itself, as it reaches no controller; null: one tells. */
  readonly knownBy: string | null;
}

/** How long after an answer without a controller it is tried again. */
const againMs = 3000;

/** The fleet again and again, as it changes; see `MusterClient.followDevices`. */
export async function* followDevices(
  transport: Transport,
  path: string,
  options: ReconnectOptions,
): AsyncGenerator<FollowedDevices> {
  let lastEventId = '';
  let nodes = new TableMirror<NodeView>({ columns: [], rows: [] });
  let gpus = new TableMirror<LiveGpuView>({ columns: [], rows: [] });
  const begin = (data: string): string | null => {
    // The contract says what a `snapshot` holds.
    const { tables, known_by: knownBy = null } = JSON.parse(data) as LiveListEvent<TableSnapshot>;
    if (tables['nodes']) nodes = new TableMirror(tables['nodes']);
    if (tables['gpus']) gpus = new TableMirror(tables['gpus']);
    return knownBy;
  };
  const update = (data: string): void => {
    // The same for a `device_update`.
    const { tables } = JSON.parse(data) as LiveListEvent<TableUpdate>;
    if (tables['nodes']) nodes.apply(tables['nodes']);
    if (tables['gpus']) gpus.apply(tables['gpus']);
  };
  const read = async function* (): AsyncGenerator<FollowedDevices> {
    let knownBy: string | null = null;
    const { signal } = options;
    for await (const { event, data, id } of transport.events({ path, signal }, lastEventId)) {
      lastEventId = id;
      if (event === 'snapshot') knownBy = begin(data);
      else if (event === 'device_update') update(data);
      else continue;
      yield { nodes: nodes.rows, gpus: gpus.rows, knownBy };
    }
    if (knownBy !== null) await delay(againMs, undefined, signalOption(options));
  };
  yield* reconnecting(read, path, options);
}
