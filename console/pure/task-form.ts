import type { TaskSpec } from '../../src/client/client.ts';
import { shellWords, splitWords } from '../../src/lib/command-text.ts';
import { durationOf, numberOf, sizeOf, sizeUnits, timeUnits, withUnit } from './amounts.ts';

/** The fields of the form, as typed. */
export interface TaskForm {
  readonly command: string;
  /** Through `sh -c`: pipes, variables, `&&`. */
  readonly isShell: boolean;
  /** Of a container, which has a command of its own; empty: none. */
  readonly image: string;
  readonly name: string;
  readonly cpus: string;
  readonly memory: string;
  readonly gpus: string;
  readonly gpuMemory: string;
  readonly timeout: string;
  readonly grace: string;
  readonly retries: string;
  readonly priority: string;
  /** On full machines, or away from its group; empty: as usual. */
  readonly placement: string;
  readonly node: string;
  readonly hasNetwork: boolean;
  /** Do browsers say when it is done? */
  readonly isTold: boolean;
  /** `NAME=value`, each on a line of its own. */
  readonly variables: string;
  /** Files that are kept: names and patterns, with spaces between. */
  readonly results: string;
  /** How often it runs, each time with another `MUSTER_INDEX`. */
  readonly times: string;
  /** What the form has no field for, of a task that is run again with changes. */
  readonly kept: Partial<TaskSpec>;
}

export const emptyForm: TaskForm = {
  command: '',
  isShell: true,
  image: '',
  name: '',
  cpus: '',
  memory: '',
  gpus: '',
  gpuMemory: '',
  timeout: '',
  grace: '',
  retries: '',
  priority: 'normal',
  placement: '',
  node: '',
  hasNetwork: false,
  isTold: false,
  variables: '',
  results: '',
  times: '',
  kept: {},
};

/** What is wrong in a form, with the field as the API calls it. */
export interface FormFault {
  readonly ok: false;
  readonly field: string;
  readonly problem: string;
}

export type SpecOf = { readonly ok: true; readonly spec: TaskSpec } | FormFault;

const variableLine = /^\s*([A-Za-z_]\w*)=(.*)$/;

/** How often it is to run; NaN: that is no whole number. */
export function timesOf({ times }: TaskForm): number {
  const text = times.trim();
  return text === '' ? 1 : /^\d+$/.test(text) ? Number(text) : Number.NaN;
}

/** What the form asks for, or what is wrong in it; whether it can run, the cluster says. */
export function specOf(form: TaskForm): SpecOf {
  const bad = (field: string, problem: string): SpecOf => ({ ok: false, field, problem });
  const split = splitWords(form.command);
  const image = form.image.trim();
  const isOwn = image !== '' && form.command.trim() === '';
  if (!isOwn && form.command.trim() === '') return bad('command', 'what should be run?');
  if (!form.isShell && split === null) return bad('command', 'a quote is not closed');
  const typed = form.isShell || split === null ? ['sh', '-c', form.command] : split;
  const amounts: Record<string, number> = {};
  for (const [field, name, parse] of amountFields) {
    const text = form[field].trim();
    if (text === '') continue;
    const amount = parse(text);
    if (amount === null) return bad(name, `${JSON.stringify(text)} is not understood`);
    amounts[field] = amount;
  }
  const { cpus, memory, gpus, gpuMemory, timeout, grace, retries } = amounts;
  if (!(timesOf(form) >= 1)) return bad('array', 'once, or a whole number of times');
  const lines = form.variables.split('\n').filter((line) => line.trim() !== '');
  const wrong = lines.find((line) => !variableLine.test(line));
  if (wrong !== undefined) return bad('env', `${JSON.stringify(wrong)} is not NAME=value`);
  const env: Record<string, string> = { ...form.kept.env };
  for (const line of lines) {
    const [, variable = '', value = ''] = variableLine.exec(line) ?? [];
    env[variable] = value;
  }
  const outputs = splitWords(form.results);
  if (outputs === null) return bad('outputs', 'a quote is not closed');
  const resources = {
    ...form.kept.resources,
    ...(cpus !== undefined && { cpus }),
    ...(memory !== undefined && { memory_bytes: memory }),
    ...(gpus !== undefined && { gpus }),
    ...(gpuMemory !== undefined && { gpu_memory_bytes: gpuMemory }),
  };
  const told = [...(form.kept.notify ?? []), ...(form.isTold ? (['browser'] as const) : [])];
  const name = form.name.trim();
  const node = form.node.trim();
  const priority = priorities.find((known) => known === form.priority);
  const placement = placements.find((known) => known === form.placement);
  return {
    ok: true,
    spec: {
      ...form.kept,
      command: isOwn ? [] : [...typed],
      ...(image !== '' && { image }),
      ...(name !== '' && { name }),
      ...(Object.keys(resources).length > 0 && { resources }),
      ...((node !== '' || form.kept.requirements) && {
        requirements: { ...form.kept.requirements, ...(node !== '' && { node }) },
      }),
      ...(Object.keys(env).length > 0 && { env }),
      ...(outputs.length > 0 && { outputs: [...outputs] }),
      ...(timeout !== undefined && { timeout_ms: timeout }),
      ...(grace !== undefined && { grace_ms: grace }),
      ...(retries !== undefined && { max_retries: retries }),
      ...(priority !== undefined && priority !== 'normal' && { priority }),
      ...(placement !== undefined && { placement }),
      ...(form.hasNetwork && { network: true }),
      ...(told.length > 0 && { notify: told }),
    },
  };
}

/** The form that asks for the same. What belongs to one run alone, such as its time, is left out. */
export function formOf(spec: TaskSpec): TaskForm {
  const {
    command,
    name = '',
    image = '',
    env = {},
    outputs = [],
    resources = {},
    requirements = {},
    timeout_ms: timeout,
    grace_ms: grace,
    max_retries: retries,
    priority = 'normal',
    placement = '',
    network: hasNetwork = false,
    notify = [],
    stdin: _stdin,
    start_at: _startAt,
    after: _after,
    ...rest
  } = spec;
  const { cpus, memory_bytes: memory, gpus, gpu_memory_bytes: gpuMemory, ...others } = resources;
  const { node = '', ...needs } = requirements;
  const isShell = command.length === 3 && command[0] === 'sh' && command[1] === '-c';
  const channels = notify.filter((channel) => channel !== 'browser');
  const variables = Object.entries(env);
  const longOnes = variables.filter(([, value]) => value.includes('\n'));
  return {
    command: isShell ? (command[2] ?? '') : shellWords(command),
    isShell: isShell || command.length === 0,
    image,
    name,
    cpus: cpus?.toString() ?? '',
    memory: withUnit(memory, sizeUnits),
    gpus: gpus?.toString() ?? '',
    gpuMemory: withUnit(gpuMemory, sizeUnits),
    timeout: withUnit(timeout, timeUnits),
    grace: withUnit(grace, timeUnits),
    retries: retries?.toString() ?? '',
    priority,
    placement,
    node,
    hasNetwork,
    isTold: channels.length < notify.length,
    variables: variables
      .filter(([, value]) => !value.includes('\n'))
      .map((pair) => pair.join('='))
      .join('\n'),
    results: shellWords(outputs),
    times: '',
    kept: {
      ...rest,
      ...(channels.length > 0 && { notify: channels }),
      ...(longOnes.length > 0 && { env: Object.fromEntries(longOnes) }),
      ...(Object.keys(others).length > 0 && { resources: others }),
      ...(Object.keys(needs).length > 0 && { requirements: needs }),
    },
  };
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
] as const;
