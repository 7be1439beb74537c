import { useSignal } from '@preact/signals';
import type { NodeMemoryView } from '../../src/client/client.ts';
import { useEndpoint } from '../api/live.ts';
import { Empty, Meanwhile } from '../parts/notice.tsx';
import { duration, person, plural, size, visible } from '../pure/format.ts';
import { type Holding, holdingsOf, ownersOf } from '../pure/memory-map.ts';

/** Who holds which memory of which machine. */
export function Memory() {
  const { data, error } = useEndpoint('GET /memory');
  /** Whose memory stands out; absent: nobody's. */
  const chosen = useSignal<string | null | undefined>(undefined);
  const nodes = data.value;
  if (nodes === null) return <Meanwhile error={error.value} />;
  const used = nodes.reduce((sum, node) => sum + node.used_bytes, 0);
  const lent = nodes.reduce((sum, node) => sum + node.lent_bytes, 0);
  const machines = new Set(nodes.map(({ node }) => node)).size;
  return (
    <main>
      <div class="title">
        <h1>Memory</h1>
        <span class="muted">
          {size(used)} of {size(lent)} that {plural(machines, 'machine')} lend
          {machines === 1 ? 's' : ''} to programs
        </span>
      </div>
      {nodes.length === 0 ? (
        <Empty title="No machine lends memory to programs">
          <p>
            Its owner allows it in <code>muster.toml</code>: <code>[memory] lend = "8g"</code>
          </p>
        </Empty>
      ) : null}
      {nodes.length > 0 && used === 0 ? (
        <p>
          Nobody has any of it yet: <code>muster mem alloc 64m --lease 1h</code>
        </p>
      ) : null}
      <div class="buttons" role="group" aria-label="Who has memory">
        {ownersOf(nodes).map(({ owner, bytes }) => (
          <button
            key={owner}
            type="button"
            aria-pressed={chosen.value === owner}
            onClick={() => {
              chosen.value = chosen.value === owner ? undefined : owner;
            }}
          >
            {nameOf(owner)} <span class="muted">{size(bytes)}</span>
          </button>
        ))}
      </div>
      {chosen.value === undefined ? null : <HeldBy owner={chosen.value} nodes={nodes} />}
      <ul class="map" aria-label="Machines">
        {nodes.map((node) => (
          <MachineMemory key={`${node.node} ${node.is_gpu}`} node={node} chosen={chosen.value} />
        ))}
      </ul>
    </main>
  );
}

/** What the chosen one has, in words: bars can be too short for theirs. */
function HeldBy({
  owner,
  nodes,
}: {
  readonly owner: string | null;
  readonly nodes: readonly NodeMemoryView[];
}) {
  return (
    <ul class="box plain" aria-label={`Memory of ${nameOf(owner)}`}>
      {nodes.flatMap((node) =>
        holdingsOf(node)
          .filter((holding) => holding.owner === owner)
          .map((holding) => (
            <li key={`${node.node} ${node.is_gpu} ${holding.label}`}>
              <b>{placeOf(node)}</b> {factsOf(holding)}
            </li>
          )),
      )}
    </ul>
  );
}

/** A bar that is as long as what the machine lends, and in it what each has. */
function MachineMemory({
  node,
  chosen,
}: {
  readonly node: NodeMemoryView;
  readonly chosen: string | null | undefined;
}) {
  const { lent_bytes: lent, used_bytes: used } = node;
  return (
    <li>
      <b>{placeOf(node)}</b>
      <span class="muted">
        {size(used)} of {size(lent)}
      </span>
      <ul>
        {holdingsOf(node).map((holding) => (
          <li
            key={`${holding.owner} ${holding.label}`}
            class={holding.owner === chosen ? 'chosen' : ''}
            style={{ width: `${(100 * holding.bytes) / Math.max(lent, used)}%` }}
            title={textOf(holding)}
          >
            {textOf(holding)}
          </li>
        ))}
      </ul>
    </li>
  );
}

function placeOf({ node, is_gpu: isGpu }: NodeMemoryView): string {
  return `${visible(node)}${isGpu ? ', GPU' : ''}`;
}

function textOf(holding: Holding): string {
  return `${nameOf(holding.owner)}: ${factsOf(holding)}`;
}

/** `model weights, 6.4 GiB, 3 regions, for 50m` */
function factsOf(holding: Holding): string {
  const { label, bytes, regions, persistent, replicated, alone, endsInSeconds } = holding;
  const some = (count: number) => (count === regions ? '' : `${count} of them `);
  const parts = [
    ...(label === '' ? [] : [visible(label)]),
    size(bytes),
    ...(regions === 1 ? [] : [plural(regions, 'region')]),
    ...(persistent === 0 ? [] : [`${some(persistent)}on disk, too`]),
    ...(replicated === 0 ? [] : [`${some(replicated)}on two machines`]),
    ...(alone === 0 ? [] : [`${some(alone)}on one only now`]),
    ...(endsInSeconds === null ? [] : [`for ${duration(endsInSeconds * 1000)}`]),
  ];
  return parts.join(', ');
}

function nameOf(owner: string | null): string {
  return owner === null ? 'a program there' : visible(person(owner));
}
