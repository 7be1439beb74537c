/** Parses and evaluates node selectors (`--on`, `requirements.node`). */

import type { LentGpu } from '../../../domain/nodes/resources.ts';
import type { TaskSpec } from '../../../domain/tasks/spec.ts';
import {
  type Fields,
  type FieldValue,
  parseTerms,
  type Term,
  termTest,
} from '../../../lib/filter.ts';
import type { Candidate } from './candidate.ts';

/**
 * A parsed node selector. It has the syntax of the console's filter: `vram>8g os:debian -rack:2`.
 */
export interface NodeSelector {
  /** Human-readable parse error, or null if the selector is valid. */
  readonly problem: string | null;
  /**
   * Returns the first term that the node does not match, or undefined if it matches them all.
   * @param hasRegistered If false, only the node's names and labels are known, and other terms are
   *   skipped.
   */
  missing(node: Candidate, hasRegistered?: boolean): string | undefined;
  /** Whether the selector requires this node by its name or id, so that no other node matches. */
  names(node: Pick<Candidate, 'id' | 'name'>): boolean;
  /** Whether the selector requires Windows or macOS, as `os:windows` does. */
  readonly namesPlatform: boolean;
  /** Filters the GPUs that the task may use. Null allows any GPU. */
  readonly gpu: ((gpu: SelectableGpu) => boolean) | null;
}

/** The node properties that a selector can test. Both the scheduler and node lists provide them. */
export type SelectableNode = Pick<
  Candidate,
  'id' | 'name' | 'labels' | 'os' | 'platform' | 'architecture' | 'tags' | 'capacity'
> & { readonly gpus: Pick<Candidate['gpus'], 'count'> };
/** The GPU properties that a selector can test. */
export type SelectableGpu = Pick<LentGpu, 'vendor' | 'model' | 'memoryBytes'>;

/** Node properties that are constant after startup, named like the console's columns. */
const nodeFields: Fields<SelectableNode> = {
  os: ({ os }) => os,
  platform: ({ platform, architecture }) => `${platform} ${architecture}`,
  tags: ({ tags }) => [...tags],
  cpus: ({ capacity }) => capacity.milliCpus / 1000,
  memory: ({ capacity }) => capacity.memoryBytes,
  gpus: ({ gpus }) => gpus.count,
};

const gpuFields: Fields<SelectableGpu | null> = {
  vendor: (gpu) => gpu?.vendor,
  model: (gpu) => gpu?.model,
  // Round to the advertised size: a 24 GiB card reports 23.99 GiB.
  vram: (gpu) => gpu && Math.round(gpu.memoryBytes / 2 ** 30) * 2 ** 30,
};

const nameFields: Fields<SelectableNode> = {
  name: ({ name }) => name,
  pc: ({ name }) => name,
  id: ({ id }) => id,
  labels: ({ labels = [] }) => [...labels].join(' '),
};

/** The selector fields other than labels, for use in messages. */
export const selectorFieldNames = [
  'name',
  ...Object.keys(nodeFields),
  ...Object.keys(gpuFields),
].join(', ');

/**
 * Returns the fields by which a list of nodes or GPUs can be filtered, so that a filter matches the
 * same nodes as `--on`.
 * @param text The filter. Any unknown field in it is treated as a label.
 * @param extra Additional fields of the list. A term for one of them also matches a label of that name.
 */
export function selectorFields<Row>(
  text: string,
  placeOf: (row: Row) => SelectableNode,
  gpuOf: (row: Row) => SelectableGpu | null,
  extra: Fields<Row>,
): Fields<Row> {
  const labels = parseTerms(text).flatMap(({ field }) => {
    if (field === null) return [];
    const column = Object.hasOwn(extra, field) ? extra[field] : undefined;
    const of = (row: Row): FieldValue =>
      [column?.(row), labelOf(placeOf(row).labels ?? [], field)].flatMap((value) => value ?? []);
    return [[field, of] as const];
  });
  return {
    ...extra,
    ...Object.fromEntries(labels),
    ...fieldsOf({ ...nameFields, ...nodeFields }, placeOf),
    ...fieldsOf(gpuFields, gpuOf),
  };
}

function fieldsOf<Row, Part>(fields: Fields<Part>, partOf: (row: Row) => Part): Fields<Row> {
  return Object.fromEntries(
    Object.entries(fields).map(([field, of]) => [field, (row: Row) => of(partOf(row))]),
  );
}

/** Cache of parsed selectors, because thousands of tasks often use the same one. */
const parsed = new Map<string, NodeSelector>();
const parsedMax = 256;

export function parseNodeSelector(text: string): NodeSelector {
  const cached = parsed.get(text);
  if (cached !== undefined) return cached;
  if (parsed.size >= parsedMax) parsed.clear();
  const where = parseWhere(text);
  parsed.set(text, where);
  return where;
}

/**
 * Returns the task's requirements with a node id added to the selector, so that the task can run
 * only on that node. The rest of the selector is kept, because it may restrict which GPUs the task
 * uses.
 */
export function pinned(
  { requirements }: TaskSpec,
  nodeId: string,
): NonNullable<TaskSpec['requirements']> {
  return { ...requirements, node: [nodeId, requirements?.node ?? ''].join(' ').trim() };
}

/** Returns the task's requirements with a term that excludes one node. */
export function elsewhere(
  { requirements }: TaskSpec,
  node: Pick<Candidate, 'id' | 'name'>,
): NonNullable<TaskSpec['requirements']> {
  // Drop the terms that select this node by its name or id, because no other node matches them.
  const terms = parseTerms(requirements?.node ?? '').filter(
    ({ field, isNegated, value }) =>
      field !== null || isNegated || ![node.id, node.name].includes(value),
  );
  return { ...requirements, node: [...terms.map(textOf), `-${node.id}`].join(' ') };
}

/**
 * Returns the id of the node to which `pinned` has pinned the spec, or null if the spec has no
 * selector.
 */
export function pinOf({ requirements }: TaskSpec): string | null {
  return requirements?.node?.split(' ', 1)[0] ?? null;
}

interface Test {
  readonly text: string;
  readonly passes: (node: Candidate) => boolean;
  /** Whether the term tests only names and labels, and so also applies to an unregistered node. */
  readonly usesOnlyNamesAndLabels: boolean;
}

function parseWhere(text: string): NodeSelector {
  const tests: Test[] = [];
  const gpuTests: ((gpu: SelectableGpu | null) => boolean)[] = [];
  let problem: string | null = null;
  const fits = (gpu: SelectableGpu | null) => gpuTests.every((test) => test(gpu));
  for (const term of parseTerms(text)) {
    const { field } = term;
    if (field !== null && Object.hasOwn(gpuFields, field)) {
      const test = termTest(term, gpuFields);
      if (typeof test === 'string') problem ??= test;
      else gpuTests.push(test);
      continue;
    }
    const isNodeField = field !== null && Object.hasOwn(nodeFields, field);
    const passes =
      field === null ? nameTest(term) : termTest(term, isNodeField ? nodeFields : namesWith(field));
    if (typeof passes === 'string') problem ??= passes;
    else tests.push({ text: textOf(term), passes, usesOnlyNamesAndLabels: !isNodeField });
  }
  if (gpuTests.length > 0) {
    const gpuTerms = parseTerms(text).filter(({ field }) => Object.hasOwn(gpuFields, field ?? ''));
    tests.push({
      text: gpuTerms.map(textOf).join(' '),
      passes: ({ gpus }) => gpus.some(fits),
      usesOnlyNamesAndLabels: false,
    });
  }
  const names = parseTerms(text).flatMap(({ field, isNegated, value }) =>
    field === null && !isNegated ? [value] : [],
  );
  return {
    names: ({ id, name }) => names.includes(id) || names.includes(name),
    namesPlatform: parseTerms(text).some(
      ({ field, isNegated, value }) =>
        !isNegated &&
        ['os', 'platform', 'tags'].includes(field) &&
        /^(windows|darwin|macos)\b/i.test(value),
    ),
    problem: tests.length + gpuTests.length === 0 ? (problem ?? 'the selector is empty') : problem,
    missing: (node, hasRegistered = true) =>
      tests.find(
        ({ passes, usesOnlyNamesAndLabels }) =>
          (hasRegistered || usesOnlyNamesAndLabels) && !passes(node),
      )?.text,
    gpu: gpuTests.length === 0 ? null : fits,
  };
}

/**
 * Builds the test for a selector term without a field, such as `n2`. The term must equal a node's
 * id, name or label exactly, so `n2` does not match `n21`.
 */
function nameTest({ value, isNegated }: Term): (node: Candidate) => boolean {
  const names = value.split(',');
  return ({ id, name, labels }) =>
    (value === id || names.includes(name) || labels?.has(value) === true) !== isNegated;
}

/** Returns the fields for a term. A field that is not built in is looked up as a label. */
function namesWith(field: string): Fields<SelectableNode> {
  if (Object.hasOwn(nameFields, field)) return nameFields;
  return { [field]: ({ labels = [] }) => labelOf(labels, field) };
}

/** Returns a label's value. Digits become a number, so that `rack:2` does not match rack 12. */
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
  const quoted = /\s/.test(value) ? `"${value}"` : value;
  return `${isNegated ? '-' : ''}${field === null ? '' : field + operator}${quoted}`;
}
