import { sysfsAddress } from './pcie-link.ts';
import type { Gpu } from './schemas.ts';
import { amountOf, bytesOf, nameOf, numberOf } from './text-fields.ts';

/**
 * The command line of one long-lived `nvidia-smi` that prints a line of values for each GPU, again and
 * again. Its fields come and go with the driver: see `invalidField`.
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

/** The second one, for the processes on all GPUs. Their names may hold anything: they are not asked for. */
export const processQueryFields = ['gpu_uuid', 'pid', 'used_gpu_memory'] as const;

/** Without these a line says nothing. */
const indispensable: ReadonlySet<string> = new Set(['index', 'uuid', 'name']);

/** @param card UUID or PCI address of the only one that is asked for; absent: all */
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
 * The field that this driver does not know, as nvidia-smi complains of it; undefined when the line says
 * something else. Only fields that can be done without.
 */
export function invalidField(line: string): GpuQueryField | undefined {
  const name = /^Field "([\w.]{1,64})" is not a valid field to query/.exec(line)?.[1];
  return gpuQueryFields.find((field) => field === name && !indispensable.has(field));
}

/** Longest line that is looked at. */
const lineLengthMax = 2048;
const mebibyte = 2 ** 20;

/** One line of the GPU query; undefined when it is none, e.g. an error message. */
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

/** Answers after which nothing runs on the card, whatever was asked. */
const brokenAnswer = /requires? reset|reset required|is lost|fallen off/i;
/** What a healthy card says of what it does not have or may not tell. */
const modestAnswer = /^\[?(N\/A|(GPU )?Not |Unsupported|Insufficient|Requested)/i;

/**
 * What is wrong with the card, in its own words. Broken fans and sensors say *Unknown Error*, too, so that it
 * counts only where the card does not know its own memory.
 */
function problemOf(cells: readonly string[], cell: Cell): string | undefined {
  const memory = [cell('memory.used'), cell('memory.free')].filter((text) => text !== undefined);
  const answer =
    cells.find((text) => brokenAnswer.test(text)) ??
    memory.find((text) => amountOf(text) === undefined && !modestAnswer.test(text));
  return nameOf(answer?.replace(/^\s*\[(.*)\]\s*$/, '$1'));
}

function memoryOf(cell: Cell): Partial<Gpu> {
  const bytes = (field: GpuQueryField) => bytesOf(cell(field), mebibyte);
  // GB10 (DGX Spark) and Thor have no memory of their own, and say so.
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

/** `[N/A]`, `[Not Supported]`, `[GPU is lost]` … are no values. */
function known(text: string | undefined): string | undefined {
  return text === undefined || text.startsWith('[') || text === 'N/A'
    ? undefined
    : nameOf(text)?.slice(0, 16);
}

/** Whom the owner lets compute on it; undefined: all. */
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
  // One own property of the right type, or none.
  return (value === undefined ? {} : { [name]: value }) as Partial<Pick<Gpu, Name>>;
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
