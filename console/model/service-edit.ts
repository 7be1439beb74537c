/** Converts a service's spec to the fields of its editor, and the edited fields to a partial update. */
import type { TaskSpec } from '../../src/client/client.ts';
import {
  mountText,
  parseApprovedMount,
  parseVolume,
  volumeText,
} from '../../src/domain/tasks/mount-options.ts';
import { hostMountsOf, volumesOf } from '../../src/domain/tasks/storage-spec.ts';
import { shellWords, splitWords } from '../../src/lib/command-text.ts';
import { MusterError } from '../../src/lib/errors.ts';
import { parseSize } from '../../src/lib/size.ts';
import { sizeUnits, withUnit } from './amounts.ts';
import { type FormError, parseField } from './task-form.ts';

export interface PortRow {
  readonly name: string;
  readonly number: string;
  /** `[ADDRESS:]PORT`. */
  readonly publish: string;
  /** `tcp` or `udp`, with the prefix `private ` if only links reach the port. */
  readonly type: string;
}

/** A value that one line cannot hold is shown as a JSON string. */
const pairsText = (pairs: Readonly<Record<string, string>> = {}) =>
  Object.entries(pairs)
    .map(([name, value]) => `${name}=${/^"|[\r\n]/.test(value) ? JSON.stringify(value) : value}`)
    .join('\n');

/** The keys are the API's names of the fields. */
export function editFormOf(spec: TaskSpec) {
  return {
    image: spec.image ?? '',
    command: shellWords(spec.command),
    memory_bytes: withUnit(spec.resources?.memory_bytes, sizeUnits),
    env: pairsText(spec.env),
    secrets: pairsText(spec.secrets),
    volumes: volumesOf(spec).map(volumeText).join('\n'),
    mounts: hostMountsOf(spec).map(mountText).join('\n'),
    ports: Object.entries(spec.ports ?? {}).map(
      ([name, port]): PortRow => ({
        name,
        number: String(port.number ?? ''),
        publish: [port.publish_address, port.publish].filter(Boolean).join(':'),
        type: `${port.private ? 'private ' : ''}${port.protocol ?? 'tcp'}`,
      }),
    ),
  };
}
export type EditForm = ReturnType<typeof editFormOf>;

function fail(problem: string): never {
  throw new MusterError('INVALID_ARGUMENT', problem);
}

const linesOf = (text: string) => text.split('\n').filter((line) => line.trim() !== '');

function pairOf(line: string, isValueOptional: boolean): [string, string] {
  const [name = '', value] = line.trimStart().split(/=(.*)/s);
  if (value === undefined)
    return isValueOptional ? [name.trim(), name.trim()] : fail('write each line as NAME=value');
  try {
    return [name, value.startsWith('"') ? String(JSON.parse(value)) : value];
  } catch {
    return fail(`the quoted value of ${name} is not a valid JSON string`);
  }
}

function portsOf(rows: readonly PortRow[]): NonNullable<TaskSpec['ports']> {
  if (new Set(rows.map(({ name }) => name)).size < rows.length)
    fail('two ports have the same name');
  const numberOf = (text: string) =>
    /^\s*\d+\s*$/.test(text) ? Number(text) : fail(`${text} is not a port number`);
  const entries = rows.map(({ name, number, publish, type }) => {
    const [, address, published = publish] = /^\[?(.+?)\]?:(\d+)$/.exec(publish) ?? [];
    const port = {
      ...(number !== '' && { number: numberOf(number) }),
      ...(published !== '' && { publish: numberOf(published) }),
      ...(address !== undefined && { publish_address: address }),
      ...(type.endsWith('udp') && { protocol: 'udp' as const }),
      ...(type.startsWith('private') && { private: true }),
    };
    return [name, port] as const;
  });
  return Object.fromEntries(entries);
}

/** Sends only what was edited, because the form lacks some fields, and may show redacted values. */
export function updateOf(spec: TaskSpec, form: EditForm) {
  const change: Partial<TaskSpec> = {};
  const unset: string[] = [];
  const pairs = (field: 'env' | 'secrets') => {
    const next = new Map(linesOf(form[field]).map((line) => pairOf(line, field === 'secrets')));
    const edited = [...next].filter(([name, value]) => spec[field]?.[name] !== value);
    for (const name of Object.keys(spec[field] ?? {}))
      if (!next.has(name)) unset.push(`${field}.${name}`);
    if (edited.length > 0) change[field] = Object.fromEntries(edited);
  };
  const replace = <Key extends 'volumes' | 'mounts' | 'ports'>(
    field: Key,
    value: NonNullable<TaskSpec[Key]>,
  ) => {
    unset.push(field);
    if (Object.keys(value).length > 0) change[field] = value;
  };
  const mounts = <Mount>(
    text: string,
    current: readonly Mount[],
    textOf: (it: Mount) => string,
    parse: (line: string) => Mount,
  ) =>
    linesOf(text).map(
      (line) => current.find((it) => textOf(it) === line.trim()) ?? parse(line.trim()),
    );
  const steps: readonly (readonly [keyof EditForm, () => unknown])[] = [
    ['image', () => (change.image = form.image.trim())],
    [
      'command',
      () => (change.command = [...(splitWords(form.command) ?? fail('a quote is not closed'))]),
    ],
    [
      'memory_bytes',
      () => {
        if (form.memory_bytes.trim() === '') unset.push('resources.memory_bytes');
        else change.resources = { memory_bytes: parseSize(form.memory_bytes.replaceAll(' ', '')) };
      },
    ],
    ['env', () => pairs('env')],
    ['secrets', () => pairs('secrets')],
    [
      'volumes',
      () => replace('volumes', mounts(form.volumes, volumesOf(spec), volumeText, parseVolume)),
    ],
    [
      'mounts',
      () =>
        replace('mounts', mounts(form.mounts, hostMountsOf(spec), mountText, parseApprovedMount)),
    ],
    ['ports', () => replace('ports', portsOf(form.ports))],
  ];
  const initial = editFormOf(spec);
  const error = steps
    .filter(([field]) => JSON.stringify(form[field]) !== JSON.stringify(initial[field]))
    .map(([field, step]) => parseField(field, step))
    .find((result): result is FormError => !result.ok);
  return error ?? { ok: true as const, value: { change, unset } };
}
