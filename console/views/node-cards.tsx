/** The phone layout of the Nodes page. */

import { useSignal } from '@preact/signals';
import { TriangleAlert } from 'lucide-preact';
import type { ComponentChildren } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import { celsius, percent, sanitise } from '../model/format.ts';
import { GpuUsers, memoryText, modelOf, NodeStateWithWarnings } from './fleet-columns.tsx';
import { type FleetRow, freeCapacityText, memoryShare, temperatureLevel } from './fleet-row.ts';

/**
 * Number of cards added each time the user scrolls to the end. Cards update every second, so
 * rendering all of them would be slow.
 */
const step = 40;

/** One card per node, with a line for each GPU. */
export function NodeCards({
  rows,
  hrefOf,
}: {
  /** The filtered rows, which are grouped by node. */
  readonly rows: readonly FleetRow[];
  readonly hrefOf: (row: FleetRow) => string;
}) {
  const nodes = [...Map.groupBy(rows, ({ node }) => node.id).values()];
  const shown = useSignal(step);
  return (
    <ul class="machines" aria-label="Nodes">
      {nodes.slice(0, shown.value).map(([first, ...others]) => {
        if (first === undefined) return null;
        const { node } = first;
        return (
          <li key={node.id} class={`edge-${node.state}`}>
            <h2>
              <a href={hrefOf(first)} data-row>
                {sanitise(node.name)}
              </a>{' '}
              <NodeStateWithWarnings node={node} />
            </h2>
            <p class="muted">
              Available: {freeCapacityText(node)}
              {(node.disk_usage ?? 0) < 90 ? null : (
                <span class="warning">
                  {' '}
                  <TriangleAlert aria-hidden="true" /> disk {percent(node.disk_usage)} full
                </span>
              )}
            </p>
            {[first, ...others].map((row) => (
              <Device key={row.gpu?.id} row={row} />
            ))}
          </li>
        );
      })}
      {nodes.length <= shown.value ? null : (
        <LoadMore
          key={shown.value}
          onVisible={() => {
            shown.value += step;
          }}
        />
      )}
    </ul>
  );
}

/**
 * An element after the last card that calls `onVisible` when it scrolls into view. The parent
 * changes this element's `key` after adding cards, so that it calls `onVisible` again if it is
 * still visible.
 */
function LoadMore({ onVisible }: { readonly onVisible: () => void }) {
  const sentinel = useRef<HTMLLIElement>(null);
  useEffect(() => {
    const observer = new IntersectionObserver((entries) => {
      if (entries.some(({ isIntersecting }) => isIntersecting)) onVisible();
    });
    if (sentinel.current !== null) observer.observe(sentinel.current);
    return () => observer.disconnect();
  }, []);
  return (
    <li ref={sentinel} class="muted">
      Loading…
    </li>
  );
}

/** Shows a GPU and its users. For a node without GPUs, shows the system memory instead. */
function Device({ row }: { readonly row: FleetRow }) {
  const { node, gpu } = row;
  const share = gpu === null ? node.memory_usage : memoryShare(gpu);
  const temperature = gpu === null ? node.temperature : gpu.temperature;
  if (gpu === null && node.memory_usage === null) return null;
  if (gpu?.used_by.length === 0) {
    return (
      <div class="device">
        <Line left={modelOf(gpu)}>
          <GpuUsers {...row} />
        </Line>
      </div>
    );
  }
  return (
    <div class="device">
      <Line left={gpu === null ? 'RAM' : modelOf(gpu)}>
        {memoryText(row)} GiB
        {temperature === null ? null : (
          <span class={temperatureLevel(temperature) ?? ''}> · {celsius(temperature)}</span>
        )}
      </Line>
      <meter min={0} max={100} value={share ?? 0} aria-label="Memory usage" />
      {gpu === null && node.tasks_running === 0 ? null : <GpuUsers {...row} />}
    </div>
  );
}

function Line({ left, children }: { readonly left: string; readonly children: ComponentChildren }) {
  return (
    <div class="line-of">
      <span>{left}</span>
      <span>{children}</span>
    </div>
  );
}
