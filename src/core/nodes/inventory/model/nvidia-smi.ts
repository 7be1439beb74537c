/** Builds `nvidia-smi` command lines and parses their CSV output. */

import type { Gpu } from '../../../../domain/nodes/inventory.ts';
import { amountOf, bytesOf, nameOf, numberOf } from '../../../../lib/text-fields.ts';
import { sysfsAddress } from './pcie-link.ts';

/**
 * Fields for the long-running `nvidia-smi` process that repeatedly prints one line per GPU. The
 * supported fields depend on the driver version (see `invalidField`).
 */
export const gpuQueryFields = [
  'index',
  'uuid',
  'name',
  'pci.bus_id',
  'driver_version',
  'memory.total',
  'memory.used',
  'memory.free',
  'utilization.gpu',
  'temperature.gpu',
  'power.draw',
  'power.limit',
  'clocks.current.sm',
  'clocks.max.sm',
  'clocks.current.memory',
  'compute_cap',
  'mig.mode.current',
  'compute_mode',
] as const;
export type GpuQueryField = (typeof gpuQueryFields)[number];

/**
 * Fields for the process query. Process names are omitted because they can contain any character.
 */
export const processQueryFields = ['gpu_uuid', 'pid', 'used_gpu_memory'] as const;

/** Fields without which a line is useless. */
const requiredFields: ReadonlySet<string> = new Set(['index', 'uuid', 'name']);

/** @param card UUID or PCI address of the one GPU to query. Defaults to all GPUs. */
export function gpuQueryArguments(
  fields: readonly GpuQueryField[],
  intervalMs: number,
  card?: string,
): string[] {
  return queryArguments('query-gpu', fields, intervalMs, card);
}

export function processQueryArguments(intervalMs: number, card?: string): string[] {
  return queryArguments('query-compute-apps', processQueryFields, intervalMs, card);
}

function queryArguments(
  query: string,
  fields: readonly string[],
  intervalMs: number,
  card: string | undefined,
): string[] {
  return [
    `--${query}=${fields.join(',')}`,
    '--format=csv,noheader,nounits',
    `--loop-ms=${intervalMs}`,
    ...(card === undefined ? [] : [`--id=${card}`]),
  ];
}

/**
 * Returns the optional field that an "is not a valid field" error names. Returns undefined for
 * other lines and for required fields.
 */
export function invalidField(line: string): GpuQueryField | undefined {
  const name = /^Field "([\w.]{1,64})" is not a valid field to query/.exec(line)?.[1];
  return gpuQueryFields.find((field) => field === name && !requiredFields.has(field));
}

/** Longer lines are ignored. */
const lineLengthMax = 2048;
const mebibyte = 2 ** 20;

/**
 * Parses one line of the GPU query. Returns undefined for anything else, such as an error message.
 */
export function parseGpuLine(line: string, fields: readonly GpuQueryField[]): Gpu | undefined {
  if (line.length > lineLengthMax) return undefined;
  const cells = line.split(', ');
  if (cells.length !== fields.length) return undefined;
  const cell = (field: GpuQueryField) => {
    const at = fields.indexOf(field);
    return at < 0 ? undefined : cells[at]?.trim();
  };
  const id = amountOf(cell('index'));
  const uuid = cell('uuid');
  const model = nameOf(cell('name')?.replace(/^NVIDIA /, ''));
  if (id === undefined || !Number.isInteger(id) || model === undefined) return undefined;
  if (uuid === undefined || !isUuid.test(uuid)) return undefined;
  const problem = problemOf(cells, cell);
  return {
    id,
    model,
    uuid,
    vendor: 'nvidia',
    ...(problem === undefined ? { state: 'ok' } : { state: 'lost', problem }),
    ...some('bus', sysfsAddress(cell('pci.bus_id') ?? '')),
    ...some('driver', known(cell('driver_version'))),
    ...memoryOf(cell),
    ...measurementsOf(cell),
    ...some('compute_capability', known(cell('compute_cap'))),
    ...some('is_mig_enabled', migOf(cell('mig.mode.current'))),
    ...some('compute_mode', computeModeOf(cell('compute_mode'))),
  };
}

const isUuid = /^GPU-[0-9a-f-]{8,64}$/i;

type Cell = (field: GpuQueryField) => string | undefined;

/** Values in any field that mean the GPU is unusable. */
const fatalValue = /requires? reset|reset required|is lost|fallen off/i;
/** Values that a healthy GPU reports for unsupported or restricted fields. */
const unavailableValue = /^\[?(N\/A|(GPU )?Not |Unsupported|Insufficient|Requested)/i;

/**
 * Returns the error that the GPU reports, if any. Broken fans and sensors also report "Unknown
 * Error", so that value counts only in the memory fields.
 */
function problemOf(cells: readonly string[], cell: Cell): string | undefined {
  const memory = [cell('memory.used'), cell('memory.free')].filter((text) => text !== undefined);
  const failure =
    cells.find((text) => fatalValue.test(text)) ??
    memory.find((text) => amountOf(text) === undefined && !unavailableValue.test(text));
  return nameOf(failure?.replace(/^\s*\[(.*)\]\s*$/, '$1'));
}

function memoryOf(cell: Cell): Partial<Gpu> {
  const bytes = (field: GpuQueryField) => bytesOf(cell(field), mebibyte);
  // GB10 (DGX Spark) and Thor have no dedicated memory, and report the total as unavailable.
  const isUnified = /^\[?(N\/A|Not Supported)\]?$/i.test(cell('memory.total') ?? '');
  return {
    ...some('is_memory_unified', isUnified || undefined),
    ...some('memory_total_bytes', bytes('memory.total')),
    ...some('memory_used_bytes', bytes('memory.used')),
    ...some('memory_free_bytes', bytes('memory.free')),
  };
}

function measurementsOf(cell: Cell): Partial<Gpu> {
  const amount = (field: GpuQueryField) => amountOf(cell(field));
  const utilization = amount('utilization.gpu');
  return {
    ...some('utilization', utilization === undefined ? undefined : Math.min(100, utilization)),
    ...some('temperature', numberOf(cell('temperature.gpu'))),
    ...some('power_watts', amount('power.draw')),
    ...some('power_limit_watts', amount('power.limit')),
    ...some('clock_mhz', amount('clocks.current.sm')),
    ...some('clock_max_mhz', amount('clocks.max.sm')),
    ...some('memory_clock_mhz', amount('clocks.current.memory')),
  };
}

/** Filters out placeholders such as `[N/A]`, `[Not Supported]` and `[GPU is lost]`. */
function known(text: string | undefined): string | undefined {
  return text === undefined || text.startsWith('[') || text === 'N/A'
    ? undefined
    : nameOf(text)?.slice(0, 16);
}

/** Parses the compute mode. Undefined means the default mode, which allows any process. */
function computeModeOf(text: string | undefined): Gpu['compute_mode'] {
  if (text === 'Prohibited') return 'prohibited';
  return text?.startsWith('Exclusive') === true ? 'exclusive' : undefined;
}

function migOf(text: string | undefined): boolean | undefined {
  if (text === 'Enabled') return true;
  return text === 'Disabled' ? false : undefined;
}

function some<Name extends keyof Gpu>(
  name: Name,
  value: Gpu[Name] | undefined,
): Partial<Pick<Gpu, Name>> {
  // TypeScript widens the computed key. The object has either that one property or none.
  return (value === undefined ? {} : { [name]: value }) as Partial<Pick<Gpu, Name>>;
}

/** Whether a list in the format of CUDA_VISIBLE_DEVICES omits the GPU. A UUID may be abbreviated. */
export function isKeptBack({ id, uuid = '' }: Gpu, offered: readonly string[]): boolean {
  const names = (item: string) =>
    item === 'all' || item === String(id) || (item.startsWith('GPU-') && uuid.startsWith(item));
  // CUDA ignores the rest of the list after an invalid index.
  const end = offered.indexOf('-1');
  return !offered.slice(0, end < 0 ? undefined : end).some(names);
}

/** One line of the process query. */
export interface GpuProcessLine {
  readonly gpuUuid: string;
  readonly pid: number;
  readonly memoryBytes: number | undefined;
}

export function parseProcessLine(line: string): GpuProcessLine | undefined {
  if (line.length > lineLengthMax) return undefined;
  const [gpuUuid = '', pidText, memory, ...rest] = line.split(', ').map((cell) => cell.trim());
  const pid = amountOf(pidText);
  if (!isUuid.test(gpuUuid) || pid === undefined || !Number.isInteger(pid) || rest.length > 0) {
    return undefined;
  }
  return { gpuUuid, pid, memoryBytes: bytesOf(memory, mebibyte) };
}
