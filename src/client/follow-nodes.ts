/** Follows the live list of nodes and GPUs over server-sent events. */
import { setTimeout as delay } from 'node:timers/promises';
import type { NodeView } from '../core/nodes/api/nodes.ts';
import type { LiveGpuView } from '../core/nodes/inventory/api.ts';
import type {
  LiveListEvent,
  TableSnapshot,
  TableUpdate,
} from '../platform/http/model/live-table.ts';
import { type ReconnectOptions, reconnecting, signalOption } from './reconnecting.ts';
import { TableMirror } from './table-mirror.ts';
import type { Transport } from './transport.ts';

/** The current nodes and GPUs. Unchanged rows keep their object identity between updates. */
export interface FollowedNodes {
  readonly nodes: readonly NodeView[];
  readonly gpus: readonly LiveGpuView[];
  /**
   * Null if the list comes from a controller. If no controller is reachable, the name of the node
   * that responded with its own view of the cluster.
   */
  readonly knownBy: string | null;
}

/** Delay before reconnecting after a response that was served without a controller. */
const retryDelayMs = 3000;

/** Yields the node list each time it changes. See `MusterClient.followNodes`. */
export async function* followNodes(
  transport: Transport,
  path: string,
  options: ReconnectOptions,
): AsyncGenerator<FollowedNodes> {
  let lastEventId = '';
  let nodes = new TableMirror<NodeView>({ columns: [], rows: [] });
  let gpus = new TableMirror<LiveGpuView>({ columns: [], rows: [] });
  const applySnapshot = (data: string): string | null => {
    // The API schema defines the payload of a `snapshot` event.
    const { tables, known_by: knownBy = null } = JSON.parse(data) as LiveListEvent<TableSnapshot>;
    if (tables['nodes']) nodes = new TableMirror(tables['nodes']);
    if (tables['gpus']) gpus = new TableMirror(tables['gpus']);
    return knownBy;
  };
  const update = (data: string): void => {
    // The API schema defines the payload of a `device_update` event.
    const { tables } = JSON.parse(data) as LiveListEvent<TableUpdate>;
    if (tables['nodes']) nodes.apply(tables['nodes']);
    if (tables['gpus']) gpus.apply(tables['gpus']);
  };
  const read = async function* (): AsyncGenerator<FollowedNodes> {
    let knownBy: string | null = null;
    const { signal } = options;
    for await (const { event, data, id } of transport.events({ path, signal }, lastEventId)) {
      lastEventId = id;
      if (event === 'snapshot') knownBy = applySnapshot(data);
      else if (event === 'device_update') update(data);
      else continue;
      yield { nodes: nodes.rows, gpus: gpus.rows, knownBy };
    }
    if (knownBy !== null) await delay(retryDelayMs, undefined, signalOption(options));
  };
  yield* reconnecting(read, path, options);
}
