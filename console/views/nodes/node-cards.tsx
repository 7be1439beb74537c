/** The phone layout of the Nodes page. */

import type { ComponentChildren } from 'preact';
import {
  fullestDiskUsage,
  gpuStatusOf,
  isNearlyFull,
} from '../../../src/core/nodes/inventory/model/node-columns.ts';
import { formatSpeed } from '../../../src/domain/nodes/speed.ts';
import type { HardwareRow } from '../../api/live-tables.ts';
import { FullnessMeter, FullnessText } from '../../components/meter.tsx';
import { celsius, percent, sanitise } from '../../model/format.ts';
import { GpuUsers, memoryText, modelOf, NodeStateWithWarnings } from './hardware-columns.tsx';
import { freeCapacityText, memoryPercent, temperatureLevel } from './hardware-row.ts';

/** One card per node, with a line for each GPU. */
export function NodeCards({
  rows,
  hrefOf,
}: {
  /** The filtered rows, which are grouped by node. */
  readonly rows: readonly HardwareRow[];
  readonly hrefOf: (row: HardwareRow) => string;
}) {
  const nodes = [...Map.groupBy(rows, ({ node }) => node.id).values()];
  return (
    <ul class="machines" aria-label="Nodes">
      {nodes.map(([first, ...others]) => {
        if (first === undefined) return null;
        const { node } = first;
        const freeGpus = [first, ...others].filter((row) => gpuStatusOf(row) === 'free');
        const diskUsage = fullestDiskUsage(node);
        return (
          <li key={node.id} class={`edge-${node.state}`}>
            <h2>
              <a href={hrefOf(first)} data-row>
                {sanitise(node.name)}
              </a>{' '}
              <NodeStateWithWarnings node={node} />
            </h2>
            {node.state === 'online' && (
              <p class="muted">
                Available: {freeCapacityText(node, freeGpus.length)}
                {node.speed ? ` · speed ${formatSpeed(node.speed)}` : null}
              </p>
            )}
            {isNearlyFull(diskUsage) && (
              <p>
                <FullnessText usage={diskUsage}>disk {percent(diskUsage)} full</FullnessText>
              </p>
            )}
            {first.gpu === null ? null : <Processor row={{ node, gpu: null }} />}
            {[first, ...others].map((row) => (
              <Processor key={row.gpu?.id} row={row} />
            ))}
          </li>
        );
      })}
    </ul>
  );
}

/** Shows a GPU and its users. For a row without a GPU, shows the system memory instead. */
function Processor({ row }: { readonly row: HardwareRow }) {
  const { node, gpu } = row;
  const percentage = gpu === null ? node.memory_usage : memoryPercent(gpu);
  const temperature = gpu === null ? node.temperature : gpu.temperature;
  if (gpu === null && node.memory_usage === null) return null;
  if (gpu?.used_by.length === 0) {
    return (
      <div class="processor">
        <Line left={modelOf(gpu)}>
          <GpuUsers {...row} />
        </Line>
      </div>
    );
  }
  return (
    <div class="processor">
      <Line left={gpu === null ? 'RAM' : modelOf(gpu)}>
        <FullnessText usage={gpu === null ? percentage : null}>{memoryText(row)} GiB</FullnessText>
        {temperature === null ? null : (
          <span class={temperatureLevel(temperature) ?? ''}> · {celsius(temperature)}</span>
        )}
      </Line>
      {gpu === null ? (
        <FullnessMeter label="Memory usage" usage={percentage} />
      ) : (
        <meter max={100} value={percentage ?? 0} aria-label="GPU memory usage" />
      )}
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
