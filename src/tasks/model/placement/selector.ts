import {
  type Fields,
  type FieldValue,
  parseTerms,
  type Term,
  termTest,
} from '../../../lib/filter.ts';
import type { TaskSpec } from '../spec.ts';
import type { Candidate } from './candidate.ts';
import type { LentGpu } from './node-gpus.ts';

/** Where a task may run, in the language of the console's filter: `vram>8g os:debian -rack:2`. */
export interface Where {
  /** What is wrong with it, for people; null: nothing. */
  readonly problem: string | null;
  /**
   * The first of its terms that is not true of the node; undefined: the task may run there.
   * @param isSeen false: only its names and labels are known, and the rest may yet be true
   */
  missing(node: Candidate, isSeen?: boolean): string | undefined;
  /** May the task have this GPU? Null: it may have any. */
  readonly gpu: ((gpu: LentGpu) => boolean) | null;
}

/** What of a machine can be asked for: the scheduler knows it of its nodes, and a list of its rows. */
export type Place = Pick<
  Candidate,
  'id' | 'name' | 'labels' | 'os' | 'platform' | 'architecture' | 'tags' | 'capacity'
> & { readonly gpus: Pick<Candidate['gpus'], 'count'> };
/** The same of a GPU. */
export type PlaceGpu = Pick<LentGpu, 'model' | 'memoryBytes'>;

/** What has not changed after a start of the machine, under the names of the console's columns. */
const nodeFields: Fields<Place> = {
  os: ({ os }) => os,
  platform: ({ platform, architecture }) => `${platform} ${architecture}`,
  tags: ({ tags }) => [...tags].join(' '),
  cpus: ({ capacity }) => capacity.milliCpus / 1000,
  memory: ({ capacity }) => capacity.memoryBytes,
  gpus: ({ gpus }) => gpus.count,
};

const gpuFields: Fields<PlaceGpu | null> = {
  model: (gpu) => gpu?.model,
  // As it is sold: of its 24 GiB, a card tells 23.99.
  vram: (gpu) => gpu && Math.round(gpu.memoryBytes / 2 ** 30) * 2 ** 30,
};

const nameFields: Fields<Place> = {
  name: ({ name }) => name,
  pc: ({ name }) => name,
  id: ({ id }) => id,
  labels: ({ labels = [] }) => [...labels].join(' '),
};

/** What it can ask for besides labels, for people. */
export const whereWords = ['name', ...Object.keys(nodeFields), ...Object.keys(gpuFields)].join(
  ', ',
);

/**
 * The same language for a list of machines, or of their GPUs: what it finds there is where `--on` leads.
 * @param text in which labels may be asked for
 * @param own what else the list knows; a label of the same name is not found by it
 */
export function whereFields<Row>(
  text: string,
  placeOf: (row: Row) => Place,
  gpuOf: (row: Row) => PlaceGpu | null,
  own: Fields<Row>,
): Fields<Row> {
  const labels = parseTerms(text).flatMap(({ field }) =>
    field === null ? [] : Object.entries(namesWith(field)),
  );
  return {
    ...fieldsOf(Object.fromEntries(labels), placeOf),
    ...own,
    ...fieldsOf({ ...nameFields, ...nodeFields }, placeOf),
    ...fieldsOf(gpuFields, gpuOf),
  };
}

function fieldsOf<Row, Part>(fields: Fields<Part>, partOf: (row: Row) => Part): Fields<Row> {
  return Object.fromEntries(
    Object.entries(fields).map(([field, of]) => [field, (row: Row) => of(partOf(row))]),
  );
}

/** Tasks by the thousand say the same. */
const parsed = new Map<string, Where>();
const parsedMax = 256;

export function whereOf(text: string): Where {
  const known = parsed.get(text);
  if (known !== undefined) return known;
  if (parsed.size >= parsedMax) parsed.clear();
  const where = parseWhere(text);
  parsed.set(text, where);
  return where;
}

/** The requirements of a task for one node alone, whose GPUs it may still choose among. */
export function pinned(
  { requirements }: TaskSpec,
  nodeId: string,
): NonNullable<TaskSpec['requirements']> {
  return { ...requirements, node: [nodeId, requirements?.node ?? ''].join(' ').trim() };
}

/** The id of that node; null: it is not bound to one. */
export function pinOf({ requirements }: TaskSpec): string | null {
  return requirements?.node?.split(' ', 1)[0] ?? null;
}

interface Test {
  readonly text: string;
  readonly passes: (node: Candidate) => boolean;
  /** A member that was not seen yet can be asked, too. */
  readonly isOfNames: boolean;
}

function parseWhere(text: string): Where {
  const tests: Test[] = [];
  const gpuTests: ((gpu: LentGpu | null) => boolean)[] = [];
  let problem: string | null = null;
  const fits = (gpu: LentGpu | null) => gpuTests.every((test) => test(gpu));
  for (const term of parseTerms(text)) {
    const { field } = term;
    if (field !== null && Object.hasOwn(gpuFields, field)) {
      const test = termTest(term, gpuFields);
      if (typeof test === 'string') problem ??= test;
      else gpuTests.push(test);
      continue;
    }
    const isOfNode = field !== null && Object.hasOwn(nodeFields, field);
    const passes =
      field === null ? isCalled(term) : termTest(term, isOfNode ? nodeFields : namesWith(field));
    if (typeof passes === 'string') problem ??= passes;
    else tests.push({ text: textOf(term), passes, isOfNames: !isOfNode });
  }
  if (gpuTests.length > 0) {
    const wanted = parseTerms(text).filter(({ field }) => Object.hasOwn(gpuFields, field ?? ''));
    tests.push({
      text: wanted.map(textOf).join(' '),
      passes: ({ gpus }) => gpus.some(fits),
      isOfNames: false,
    });
  }
  return {
    problem: tests.length + gpuTests.length === 0 ? (problem ?? 'it says nothing') : problem,
    missing: (node, isSeen = true) =>
      tests.find(({ passes, isOfNames }) => (isSeen || isOfNames) && !passes(node))?.text,
    gpu: gpuTests.length === 0 ? null : fits,
  };
}

/** A word alone is the whole name of a node: `n2` must never mean `n21`. */
function isCalled({ value, isNegated }: Term): (node: Candidate) => boolean {
  return ({ id, name, labels }) =>
    (value === id || value === name || labels?.has(value) === true) !== isNegated;
}

/** Whatever is no field of a node is a label that people write on it. */
function namesWith(field: string): Fields<Place> {
  if (Object.hasOwn(nameFields, field)) return nameFields;
  return { [field]: ({ labels = [] }) => labelOf(labels, field) };
}

/** A number is one: `rack:2` is not rack 12. */
function labelOf(labels: Iterable<string>, field: string): FieldValue {
  for (const label of labels) {
    const equals = label.indexOf('=');
    if (label.slice(0, Math.max(0, equals)).toLowerCase() !== field) continue;
    const value = label.slice(equals + 1);
    return /^\d{1,15}$/.test(value) ? Number(value) : value;
  }
  return undefined;
}

function textOf({ field, operator, value, isNegated }: Term): string {
  const said = /\s/.test(value) ? `"${value}"` : value;
  return `${isNegated ? '-' : ''}${field === null ? '' : field + operator}${said}`;
}
