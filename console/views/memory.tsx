/** The Memory page. */
import { useSignal } from '@preact/signals';
import type { NodeMemoryView } from '../../src/client/client.ts';
import { useEndpoint } from '../api/live.ts';
import { Empty, LoadingOrError } from '../components/feedback.tsx';
import { duration, ownerName, plural, sanitise, size } from '../model/format.ts';
import { type Allocation, allocationsOf, ownersOf } from '../model/memory-map.ts';

/** Remote memory usage by node and owner. */
export function Memory() {
  const { data, error } = useEndpoint('GET /memory');
  /** The highlighted owner. Null means local processes; undefined means no selection. */
  const selected = useSignal<string | null | undefined>(undefined);
  const nodes = data.value;
  if (nodes === null) return <LoadingOrError error={error.value} />;
  const used = nodes.reduce((sum, node) => sum + node.used_bytes, 0);
  const lent = nodes.reduce((sum, node) => sum + node.lent_bytes, 0);
  const nodeCount = new Set(nodes.map(({ node }) => node)).size;
  return (
    <main>
      <div class="title">
        <h1>Memory</h1>
        <span class="muted">
          {size(used)} of {size(lent)} allocated on {plural(nodeCount, 'node')}
        </span>
      </div>
      {nodes.length === 0 ? (
        <Empty title="No nodes provide remote memory">
          <p>
            Enable it in a node’s <code>muster.toml</code>: <code>[memory] lend = "8g"</code>
          </p>
        </Empty>
      ) : null}
      {nodes.length > 0 && used === 0 ? (
        <p>
          No regions allocated. To allocate one, run <code>muster mem alloc 64m --lease 1h</code>
        </p>
      ) : null}
      <div class="buttons" role="group" aria-label="Owners">
        {ownersOf(nodes).map(({ owner, bytes }) => (
          <button
            key={owner}
            type="button"
            aria-pressed={selected.value === owner}
            onClick={() => {
              selected.value = selected.value === owner ? undefined : owner;
            }}
          >
            {nameOf(owner)} <span class="muted">{size(bytes)}</span>
          </button>
        ))}
      </div>
      {selected.value === undefined ? null : (
        <OwnerAllocations owner={selected.value} nodes={nodes} />
      )}
      <ul class="map" aria-label="Nodes">
        {nodes.map((node) => (
          <NodeMemory key={`${node.node} ${node.is_gpu}`} node={node} chosen={selected.value} />
        ))}
      </ul>
    </main>
  );
}

/**
 * Lists the selected owner's allocations as text, because bar segments may be too short for a
 * label.
 */
function OwnerAllocations({
  owner,
  nodes,
}: {
  readonly owner: string | null;
  readonly nodes: readonly NodeMemoryView[];
}) {
  return (
    <ul class="box plain" aria-label={`Memory allocated by ${nameOf(owner)}`}>
      {nodes.flatMap((node) =>
        allocationsOf(node)
          .filter((allocation) => allocation.owner === owner)
          .map((allocation) => (
            <li key={`${node.node} ${node.is_gpu} ${allocation.label}`}>
              <b>{locationOf(node)}</b> {describe(allocation)}
            </li>
          )),
      )}
    </ul>
  );
}

/** A bar that represents a node's lent memory, with one segment per allocation. */
function NodeMemory({
  node,
  chosen: selected,
}: {
  readonly node: NodeMemoryView;
  readonly chosen: string | null | undefined;
}) {
  const { lent_bytes: lent, used_bytes: used } = node;
  return (
    <li>
      <b>{locationOf(node)}</b>
      <span class="muted">
        {size(used)} of {size(lent)}
      </span>
      <ul>
        {allocationsOf(node).map((allocation) => (
          <li
            key={`${allocation.owner} ${allocation.label}`}
            class={allocation.owner === selected ? 'chosen' : ''}
            style={{ width: `${(100 * allocation.bytes) / Math.max(lent, used)}%` }}
            title={textOf(allocation)}
          >
            {textOf(allocation)}
          </li>
        ))}
      </ul>
    </li>
  );
}

function locationOf({ node, is_gpu: isGpu }: NodeMemoryView): string {
  return `${sanitise(node)}${isGpu ? ', GPU' : ''}`;
}

function textOf(allocation: Allocation): string {
  return `${nameOf(allocation.owner)}: ${describe(allocation)}`;
}

/** Describes an allocation, such as `model weights, 6.4 GiB, 3 regions, expires in 50m`. */
function describe(allocation: Allocation): string {
  const { label, bytes, regions, persistent, replicated, degraded, endsInSeconds } = allocation;
  const countPrefix = (count: number) => (count === regions ? '' : `${count} `);
  const details = [
    ...(label === '' ? [] : [sanitise(label)]),
    size(bytes),
    ...(regions === 1 ? [] : [plural(regions, 'region')]),
    ...(persistent === 0 ? [] : [`${countPrefix(persistent)}persistent`]),
    ...(replicated === 0 ? [] : [`${countPrefix(replicated)}replicated`]),
    ...(degraded === 0 ? [] : [`${countPrefix(degraded)}degraded`]),
    ...(endsInSeconds === null ? [] : [`expires in ${duration(endsInSeconds * 1000)}`]),
  ];
  return details.join(', ');
}

function nameOf(owner: string | null): string {
  return owner === null ? 'local process' : sanitise(ownerName(owner));
}
