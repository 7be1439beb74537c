/** Converts between the task submission form and a task spec. */

import type { TaskSpec } from '../../src/client/client.ts';
import { gpuMemoryFields } from '../../src/domain/tasks/gpu-memory.ts';
import {
  mountText,
  parseApprovedMount,
  parseVolume,
  volumeText,
} from '../../src/domain/tasks/mount-options.ts';
import { packageFileKind, parsePackageList } from '../../src/domain/tasks/packages.ts';
import { parseSecret, secretText } from '../../src/domain/tasks/secret-option.ts';
import { hostMountsOf, volumesOf } from '../../src/domain/tasks/storage-spec.ts';
import { shellWords, splitWords } from '../../src/lib/command-text.ts';
import { MusterError } from '../../src/lib/errors.ts';
import { definedFields } from '../../src/lib/pick.ts';
import { durationOf, numberOf, sizeOf, sizeUnits, timeUnits, withUnit } from './amounts.ts';
import { type ContainerForm, containerFormOf, containerOptionsOf } from './container-form.ts';
import { isSame } from './drafts.ts';
import { type ShareBatchForm, shareBatchFormOf, withShareBatch } from './share-batch-form.ts';

/** The form's raw values. */
export interface TaskForm extends ContainerForm, ShareBatchForm {
  readonly command: string;
  /** Run the command with `sh -c`, which enables pipes, variables and `&&`. */
  readonly isShell: boolean;
  /** Container image; empty for none. With an image, the command is optional. */
  readonly image: string;
  /** Package names as for `--packages`, separated by commas. */
  readonly packages: string;
  readonly name: string;
  readonly cpus: string;
  readonly memory: string;
  readonly gpus: string;
  readonly gpuMemory: string;
  readonly timeout: string;
  readonly grace: string;
  readonly retries: string;
  /** Number of nodes that must agree on the result. */
  readonly verify: string;
  readonly shouldReuse: boolean;
  readonly wantsReceipt: boolean;
  readonly priority: string;
  readonly isPreemptible: boolean;
  readonly isPrivate: boolean;
  /** `pack` or `spread`; empty for the default. */
  readonly placement: string;
  readonly node: string;
  readonly hasNetwork: boolean;
  readonly hasHostNetwork: boolean;
  readonly allowUntrusted: boolean;
  /** Queue the task even if no node of the cluster could run it. */
  readonly waitsForNode: boolean;
  /** Show a browser notification when the task ends. */
  readonly shouldNotify: boolean;
  /** Environment variables, one `NAME=value` per line. */
  readonly variables: string;
  /** One value of `--mount` per line. */
  readonly mounts: string;
  /** One value of `--volume` per line. */
  readonly volumes: string;
  /** Values of `--secret`, separated by spaces or commas. */
  readonly secrets: string;
  /** The mounts of the task that is being edited. A line cannot express all of their options. */
  readonly original: Pick<TaskSpec, 'mounts' | 'volumes'>;
  /** Output files: space-separated names and glob patterns. */
  readonly results: string;
  /** The checkpoint directory; empty for none. */
  readonly checkpoint: string;
  readonly checkpointInterval: string;
  /** Number of tasks. Each gets a different `MUSTER_INDEX`. */
  readonly times: string;
  /** The items of a job array, one per line. Each replaces `{}` in one task. */
  readonly values: string;
  /** Number of nodes of a multi-node job; empty for an ordinary task. */
  readonly nodes: string;
  readonly processesPerNode: string;
  readonly usesMpi: boolean;
  /** Spec fields that the form does not expose, preserved when a task is edited and rerun. */
  readonly extraSpec: Partial<TaskSpec>;
}

export const emptyForm: TaskForm = {
  command: '',
  isShell: true,
  image: '',
  packages: '',
  name: '',
  cpus: '',
  memory: '',
  gpus: '',
  gpuMemory: '',
  timeout: '',
  grace: '',
  retries: '',
  verify: '',
  shouldReuse: false,
  wantsReceipt: false,
  priority: 'normal',
  isPreemptible: false,
  isPrivate: false,
  placement: '',
  node: '',
  hasNetwork: false,
  hasHostNetwork: false,
  allowUntrusted: false,
  waitsForNode: false,
  ...containerFormOf()[0],
  ...shareBatchFormOf(),
  shouldNotify: false,
  variables: '',
  mounts: '',
  volumes: '',
  secrets: '',
  original: {},
  results: '',
  checkpoint: '',
  checkpointInterval: '',
  times: '',
  values: '',
  nodes: '',
  processesPerNode: '',
  usesMpi: false,
  extraSpec: {},
};

/** A validation error. `field` is the API's name for the field. */
export interface FormError {
  readonly ok: false;
  readonly field: string;
  readonly problem: string;
}

export type SpecResult = { readonly ok: true; readonly spec: TaskSpec } | FormError;

export type Parsed<Value> = { readonly ok: true; readonly value: Value } | FormError;

/** Runs a parser that the CLI also uses, and converts its error to one of the given field. */
export function parseField<Value>(field: string, parse: () => Value): Parsed<Value> {
  try {
    return { ok: true, value: parse() };
  } catch (error) {
    if (!(error instanceof MusterError)) throw error;
    const problem = [error.details ?? error.message, error.suggestion].filter(Boolean).join('; ');
    return { ok: false, field, problem };
  }
}

const variableLine = /^\s*([A-Za-z_][\w.-]*)=(.*)$/;

export const linesOf = (text: string): string[] =>
  text.split('\n').flatMap((line) => line.trim() || []);

/** The mounts, volumes and secrets. */
function dataOf({ mounts, volumes, secrets, original }: TaskForm): Parsed<Partial<TaskSpec>> {
  const shared = parseField('mounts', () =>
    linesOf(mounts).map(
      (line) =>
        hostMountsOf(original).find((it) => mountText(it) === line) ?? parseApprovedMount(line),
    ),
  );
  if (!shared.ok) return shared;
  const mounted = parseField('volumes', () =>
    linesOf(volumes).map(
      (line) => volumesOf(original).find((it) => volumeText(it) === line) ?? parseVolume(line),
    ),
  );
  if (!mounted.ok) return mounted;
  const targets = secrets
    .split(/[\s,]+/)
    .filter(Boolean)
    .map(parseSecret);
  const value = {
    ...(shared.value.length > 0 && { mounts: shared.value }),
    ...(mounted.value.length > 0 && { volumes: mounted.value }),
    ...(targets.length > 0 && { secrets: Object.fromEntries(targets) }),
  };
  return { ok: true, value };
}

/**
 * Builds a task spec from the form, or returns a validation error. The controller validates it
 * further.
 */
export function specOf(form: TaskForm): SpecResult {
  const invalid = (field: string, problem: string): SpecResult => ({ ok: false, field, problem });
  const split = splitWords(form.command);
  const image = form.image.trim();
  const usesImageCommand = image !== '' && form.command.trim() === '';
  if (!usesImageCommand && form.command.trim() === '')
    return invalid('command', 'enter a command or an image');
  if (!form.isShell && split === null) return invalid('command', 'unterminated quote');
  const argv = form.isShell || split === null ? ['sh', '-c', form.command] : split;
  const amounts: Record<string, number> = {};
  for (const [field, name, parse] of amountFields) {
    const text = form[field].trim();
    if (text === '' || (field === 'gpuMemory' && text === 'auto')) continue;
    const amount = parse(text);
    if (amount === null) return invalid(name, `invalid value ${JSON.stringify(text)}`);
    amounts[field] = amount;
  }
  const { cpus, memory, gpus, gpuMemory, timeout, grace, retries, verify } = amounts;
  const { nodes, processesPerNode } = amounts;
  const file = parsePackageList(form.packages).find(
    (it) => packageFileKind(it) && !it.includes(':'),
  );
  if (file !== undefined)
    return invalid('packages', `${file} is a file; list its packages here, such as pip:requests`);
  const data = dataOf(form);
  if (!data.ok) return data;
  const lines = form.variables.split('\n').filter((line) => line.trim() !== '');
  const invalidLine = lines.find((line) => !variableLine.test(line));
  if (invalidLine !== undefined)
    return invalid('env', `expected NAME=value, got ${JSON.stringify(invalidLine)}`);
  const env: Record<string, string> = { ...form.extraSpec.env };
  for (const line of lines) {
    const [, variable = '', value = ''] = variableLine.exec(line) ?? [];
    env[variable] = value;
  }
  const outputs = splitWords(form.results);
  if (outputs === null) return invalid('outputs', 'unterminated quote');
  const checkpoint = form.checkpoint.trim().replace(/\/$/, '');
  const { checkpointInterval } = amounts;
  if (checkpoint === '' && checkpointInterval !== undefined)
    return invalid('checkpoint', 'enter a directory, or remove the interval');
  const resources = {
    ...form.extraSpec.resources,
    ...definedFields({ cpus, memory_bytes: memory, gpus }),
    ...gpuMemoryFields(form.gpuMemory.trim() === 'auto' ? 'auto' : gpuMemory),
  };
  const name = form.name.trim();
  const node = form.node.trim();
  return withShareBatch(form, {
    ...form.extraSpec,
    command: usesImageCommand ? [] : [...argv],
    ...(image !== '' && { image }),
    ...(name !== '' && { name }),
    ...(Object.keys(resources).length > 0 && { resources }),
    ...((node !== '' || form.extraSpec.requirements) && {
      requirements: { ...form.extraSpec.requirements, ...(node !== '' && { node }) },
    }),
    ...(Object.keys(env).length > 0 && { env }),
    ...(outputs.length > 0 && { outputs: [...outputs] }),
    ...(checkpoint !== '' && {
      checkpoint: {
        path: checkpoint,
        ...(checkpointInterval !== undefined && { interval_ms: checkpointInterval }),
      },
    }),
    ...definedFields({
      timeout_ms: timeout,
      grace_ms: grace,
      max_retries: retries,
      verify,
      nodes,
      processes_per_node: processesPerNode,
    }),
    ...data.value,
    ...optionsOf(form),
  });
}

/** The fields of the spec that come from check boxes and lists, and therefore cannot be invalid. */
function optionsOf(form: TaskForm): Partial<TaskSpec> {
  const notifyChannels = [
    ...(form.extraSpec.notify ?? []),
    ...(form.shouldNotify ? (['browser'] as const) : []),
  ];
  const container = containerOptionsOf(form, form.extraSpec.container);
  const priority = priorities.find((known) => known === form.priority);
  const placement = placements.find((known) => known === form.placement);
  const names = [...parsePackageList(form.packages)];
  return {
    ...(names.length > 0 && { packages: { ...form.extraSpec.packages, names } }),
    ...(form.usesMpi && { mpi: true }),
    ...(form.shouldReuse && { reuse: true }),
    ...(form.wantsReceipt && { receipt: true }),
    ...(priority !== undefined && priority !== 'normal' && { priority }),
    ...(form.isPreemptible && { preemptible: true }),
    ...(form.isPrivate && { private: true }),
    ...(placement !== undefined && { placement }),
    ...(form.hasNetwork && { network: true }),
    ...(form.hasHostNetwork && { host_network: true }),
    ...(container && { container }),
    ...(form.allowUntrusted && { allow_untrusted: true }),
    ...(form.waitsForNode && { queue_if_unsatisfiable: true }),
    ...(notifyChannels.length > 0 && { notify: notifyChannels }),
  };
}

/**
 * Fills in the form from a spec. Omits the fields that apply to one run: stdin, start time,
 * dependencies and the task to resume from.
 */
export function formOf(spec: TaskSpec): TaskForm {
  const {
    command,
    name = '',
    image = '',
    packages: { names: packageNames = [], ...otherPackages } = {},
    env = {},
    outputs = [],
    mounts,
    volumes,
    secrets = {},
    checkpoint,
    resources = {},
    requirements = {},
    timeout_ms: timeout,
    grace_ms: grace,
    max_retries: retries,
    verify,
    nodes,
    processes_per_node: processesPerNode,
    mpi: usesMpi = false,
    reuse: shouldReuse = false,
    receipt: wantsReceipt = false,
    priority = 'normal',
    preemptible: isPreemptible = false,
    private: isPrivate = false,
    placement = '',
    network: hasNetwork = false,
    host_network: hasHostNetwork = false,
    allow_untrusted: allowUntrusted = false,
    queue_if_unsatisfiable: waitsForNode = false,
    container,
    share_batch: batch,
    notify = [],
    stdin: _stdin,
    start_at: _startAt,
    after: _after,
    ...rest
  } = spec;
  const {
    cpus,
    memory_bytes: memory,
    gpus,
    gpu_memory_bytes: gpuMemory,
    gpu_memory_auto: isPacked,
    ...otherResources
  } = resources;
  const { node = '', ...otherRequirements } = requirements;
  const [containerForm, otherSettings] = containerFormOf(container);
  const isShell = command.length === 3 && command[0] === 'sh' && command[1] === '-c';
  const channels = notify.filter((channel) => channel !== 'browser');
  const variables = Object.entries(env);
  const multilineVariables = variables.filter(([, value]) => value.includes('\n'));
  return {
    command: isShell ? (command[2] ?? '') : shellWords(command),
    isShell: isShell || command.length === 0,
    image,
    packages: packageNames.join(', '),
    name,
    cpus: numberText(cpus),
    memory: withUnit(memory, sizeUnits),
    gpus: numberText(gpus),
    gpuMemory: isPacked ? 'auto' : withUnit(gpuMemory, sizeUnits),
    timeout: withUnit(timeout, timeUnits),
    grace: withUnit(grace, timeUnits),
    retries: numberText(retries),
    verify: numberText(verify),
    shouldReuse,
    wantsReceipt,
    priority,
    isPreemptible,
    isPrivate,
    placement,
    node,
    hasNetwork,
    hasHostNetwork,
    allowUntrusted,
    waitsForNode,
    ...containerForm,
    ...shareBatchFormOf(batch),
    shouldNotify: channels.length < notify.length,
    variables: variables
      .filter(([, value]) => !value.includes('\n'))
      .map((pair) => pair.join('='))
      .join('\n'),
    mounts: hostMountsOf(spec).map(mountText).join('\n'),
    volumes: volumesOf(spec).map(volumeText).join('\n'),
    secrets: Object.entries(secrets).map(secretText).join(' '),
    original: definedFields({ mounts, volumes }),
    results: shellWords(outputs),
    checkpoint: checkpoint?.path ?? '',
    checkpointInterval: withUnit(checkpoint?.interval_ms, timeUnits),
    times: '',
    values: '',
    nodes: numberText(nodes),
    processesPerNode: numberText(processesPerNode),
    usesMpi,
    extraSpec: {
      ...rest,
      ...(otherPackages.files && { packages: otherPackages }),
      ...(Object.keys(otherSettings).length > 0 && { container: otherSettings }),
      ...(channels.length > 0 && { notify: channels }),
      ...(multilineVariables.length > 0 && { env: Object.fromEntries(multilineVariables) }),
      ...(Object.keys(otherResources).length > 0 && { resources: otherResources }),
      ...(Object.keys(otherRequirements).length > 0 && { requirements: otherRequirements }),
    },
  };
}

/** Makes a task without named outputs store the files that it changes, as `muster run` does. */
export function withDefaultOutputs(spec: TaskSpec): TaskSpec {
  // With `verify`, a differing log file would fail the task.
  return (spec.outputs ?? spec.verify) === undefined ? { ...spec, output_changes: true } : spec;
}

/** Applies only the form's changes to a spec, so that all other fields stay exactly as they are. */
export function editedSpec(original: TaskSpec, form: TaskForm): SpecResult {
  const before = specOf(formOf(original));
  const after = specOf(form);
  if (!before.ok || !after.ok) return after;
  const spec: TaskSpec = { ...original };
  // `Object.keys` loses the type of the keys.
  for (const field of Object.keys({ ...before.spec, ...after.spec }) as (keyof TaskSpec)[]) {
    if (isSame(before.spec[field], after.spec[field])) continue;
    if (field in after.spec) Object.assign(spec, { [field]: after.spec[field] });
    else delete spec[field];
  }
  return { ok: true, spec };
}

function numberText(value: number | undefined): string {
  return value?.toString() ?? '';
}

const priorities = ['low', 'normal', 'high', 'urgent'] as const;
const placements = ['pack', 'spread'] as const;

const amountFields = [
  ['cpus', 'cpus', numberOf],
  ['memory', 'memory_bytes', sizeOf],
  ['gpus', 'gpus', numberOf],
  ['gpuMemory', 'gpu_memory_bytes', sizeOf],
  ['timeout', 'timeout_ms', durationOf],
  ['grace', 'grace_ms', durationOf],
  ['retries', 'max_retries', numberOf],
  ['verify', 'verify', numberOf],
  ['nodes', 'nodes', numberOf],
  ['processesPerNode', 'processes_per_node', numberOf],
  ['checkpointInterval', 'interval_ms', durationOf],
] as const;
