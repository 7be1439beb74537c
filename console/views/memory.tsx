/** The Memory page. */

import { type Signal, useSignal } from '@preact/signals';
import type { NodeMemoryView } from '../../src/client/client.ts';
import { maySubmit } from '../api/identity.ts';
import { useEndpoint } from '../api/live.ts';
import { useNodeTotals } from '../api/live-tables.ts';
import { query, setQuery } from '../api/location.ts';
import { DialogButton } from '../components/dialog.tsx';
import { Empty, LoadingOrError } from '../components/feedback.tsx';
import { FilterBox } from '../components/list-bar.tsx';
import { currentPage, Pages, pageSize } from '../components/pages.tsx';
import { type PlainColumn, PlainTable } from '../components/plain-table.tsx';
import { useLatest } from '../components/view-state.ts';
import { duration, ownerName, plural, sanitise, size } from '../model/format.ts';
import { type Allocation, allocatedBytes, allocationsOf, ownersOf } from '../model/memory-map.ts';
import { Allocate, Regions } from './memory-regions.tsx';

/** An owner. Null means local processes; undefined means no selection. */
type Selection = string | null | undefined;

/** Remote memory usage by node and owner, for one page of nodes. */
export function Memory() {
  const filter = query.value.get('q') ?? '';
  const input = { node: filter.trim().slice(0, 128), page: currentPage(), page_size: pageSize };
  const { data, error, refresh } = useEndpoint('GET /memory/search', input);
  const page = useLatest(data.value);
  const selected = useSignal<Selection>(undefined);
  const { nodes = 0, nodes_online: online = 0 } = useNodeTotals()?.totals ?? {};
  if (page === null) return <LoadingOrError error={error.value} />;
  const memories = page.items.flatMap((item) => item.memories);
  const used = memories.reduce((sum, memory) => sum + allocatedBytes(memory), 0);
  const lent = memories.reduce((sum, memory) => sum + memory.lent_bytes, 0);
  const total = page.total;
  const isPartial = page.items.length < total;
  const isWholeCluster = !isPartial && filter === '';
  return (
    <main class="stacked">
      <div class="title">
        <h1>Remote memory</h1>
        <span class="muted">
          {size(used)} of {size(lent)} allocated on {plural(page.items.length, 'node')}
          {isPartial ? ' on this page' : ''}
        </span>
        {maySubmit() && lent > 0 && (
          <DialogButton label="Allocate…" class="primary" onClosed={refresh}>
            {(onClose) => <Allocate onClose={onClose} />}
          </DialogButton>
        )}
      </div>
      {online < nodes && (
        <p class="notice warning-edge">
          The regions on <a href="/nodes?q=-state%3Donline">{plural(nodes - online, 'node')}</a>{' '}
          that {nodes - online === 1 ? 'is' : 'are'} not online are not shown.
        </p>
      )}
      <p class="muted">
        Nodes lend part of their RAM or GPU memory to the cluster. Programs allocate regions of it,
        and read and write them over the network. For a machine’s own memory usage, see{' '}
        <a href="/nodes">Nodes</a>.
      </p>
      <div class="list-bar">
        <FilterBox
          text={filter}
          example="node name"
          problem={null}
          onInput={(text) => setQuery({ q: text, page: null })}
        />
      </div>
      {total === 0 && filter !== '' ? <Empty title="No nodes match the filter" /> : null}
      {lent === 0 && isWholeCluster ? (
        <Empty title="No nodes provide remote memory">
          <p>
            Enable it in a node’s <code>muster.toml</code>: <code>[memory] lend = "8g"</code>
          </p>
        </Empty>
      ) : null}
      {lent > 0 && used === 0 ? (
        <p>No regions allocated{isWholeCluster ? '' : ' on these nodes'}.</p>
      ) : null}
      <ul class="plain tiles" aria-label="Nodes">
        {page.items.map((item) => (
          <NodeTile key={item.node} {...item} selected={selected.value} />
        ))}
      </ul>
      <Pages total={total} />
      {used === 0 ? null : <Allocations memories={memories} selected={selected} />}
      <Regions memories={memories} onChanged={refresh} />
    </main>
  );
}

/** One bar for each kind of memory that a node lends, with one segment per allocation. */
function NodeTile({
  node,
  memories,
  selected,
}: {
  readonly node: string;
  readonly memories: readonly NodeMemoryView[];
  readonly selected: Selection;
}) {
  return (
    <li class="card">
      <b>{sanitise(node)}</b>
      {memories.length === 0 ? <div class="muted">Lends no memory, or did not respond</div> : null}
      {memories.map(({ is_gpu: isGpu, lent_bytes: lent, used_bytes: used, regions }) => (
        <div key={isGpu}>
          <div class="line-of muted">
            <span>{isGpu ? 'VRAM' : 'RAM'}</span>
            <span>
              {size(allocatedBytes({ used_bytes: used, regions }))} of {size(lent)}
            </span>
          </div>
          <div class="segments" aria-hidden="true">
            {allocationsOf({ regions }).map(({ owner, label, bytes }) => (
              <span
                key={`${owner} ${label}`}
                class={owner === selected ? 'chosen' : ''}
                style={{ width: `${(100 * bytes) / Math.max(lent, used)}%` }}
                title={`${nameOf(owner)}: ${sanitise(label)} ${size(bytes)}`}
              />
            ))}
          </div>
        </div>
      ))}
    </li>
  );
}

const columns: readonly PlainColumn<Allocation & { readonly location: string }>[] = [
  { title: 'Label', isLong: true, cell: ({ label }) => sanitise(label) || 'no label' },
  { title: 'Node', cell: ({ location }) => location },
  { title: 'Owner', cell: ({ owner }) => nameOf(owner) },
  { title: 'Size', cell: ({ bytes }) => size(bytes) },
  {
    title: 'Expires',
    cell: ({ endsInSeconds: seconds }) =>
      seconds === null ? '–' : `in ${duration(seconds * 1000)}`,
  },
  { title: 'Regions', isLong: true, cell: regionsText },
];

/** The table of allocations, with buttons that select an owner. */
function Allocations({
  memories,
  selected,
}: {
  readonly memories: readonly NodeMemoryView[];
  readonly selected: Signal<Selection>;
}) {
  const all = memories.flatMap((memory) => {
    const location = `${sanitise(memory.node)}${memory.is_gpu ? ' (VRAM)' : ''}`;
    return allocationsOf(memory).map((allocation) => ({ ...allocation, location }));
  });
  const owned = all.filter(({ owner }) => owner === selected.value);
  return (
    <section class="second">
      <h2>Allocations</h2>
      <div class="buttons" role="group" aria-label="Owners">
        <span class="muted">Filter by owner:</span>
        {ownersOf(memories).map(({ owner, bytes }) => (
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
      <PlainTable
        label="Allocations"
        columns={columns}
        rows={owned.length > 0 ? owned : all}
        keyOf={({ location, owner, label }) => `${location} ${owner} ${label}`}
      />
    </section>
  );
}

/** Describes the regions of an allocation, such as `3 (2 replicated, 1 degraded)`. */
function regionsText({ regions, persistent, replicated, degraded }: Allocation): string {
  const notes = Object.entries({ persistent, replicated, degraded })
    .filter(([, count]) => count > 0)
    .map(([word, count]) => (count === regions ? word : `${count} ${word}`));
  return notes.length === 0 ? String(regions) : `${regions} (${notes.join(', ')})`;
}

function nameOf(owner: string | null): string {
  return owner === null ? 'local process' : ownerName(owner);
}
