import { basename } from 'node:path';
import { parseEnv } from 'node:util';
import { notPossible } from '../../cli/command.ts';
import type { Environment } from '../../cli/environment.ts';
import { MusterError } from '../../lib/errors.ts';
import { parseHandle } from '../../memory/model/frames.ts';
import type { AfterEnd, FileRef, IsolationName, PriorityName, TaskSpec } from '../model/spec.ts';
import type { ScheduleView } from '../schedules/api.ts';
import { plainGlob } from './outputs.ts';

/** The flags of `muster run`, as commander gives them. */
export interface RunOptions {
  readonly node?: string;
  readonly tag?: readonly string[];
  readonly platform?: string;
  readonly arch?: string;
  readonly cpus?: number;
  readonly memory?: number;
  readonly disk?: number;
  readonly gpus?: number;
  readonly gpuMemory?: number;
  readonly gpuCapability?: number;
  readonly pids?: number;
  readonly image?: string;
  readonly entrypoint?: string;
  readonly isolation?: IsolationName;
  readonly network?: boolean;
  readonly port?: readonly string[];
  readonly env?: readonly string[];
  readonly envFrom?: readonly string[];
  readonly secret?: readonly string[];
  readonly volume?: readonly string[];
  readonly mount?: readonly string[];
  readonly cache?: readonly string[];
  readonly workdir?: string;
  readonly notify?: NonNullable<TaskSpec['notify']>;
  readonly link?: readonly string[];
  readonly input?: readonly string[];
  readonly output?: readonly string[];
  readonly outputDir?: string;
  /** True with `--stdin`, false with `--no-stdin`. */
  readonly stdin?: boolean;
  readonly tty?: boolean;
  readonly timeout?: number;
  readonly grace?: number;
  readonly retries?: number;
  readonly retryDelay?: number;
  readonly onOom?: NonNullable<TaskSpec['on_oom']>;
  readonly onDisconnect?: NonNullable<TaskSpec['on_disconnect']>;
  readonly replaceAfter?: number;
  readonly idempotencyKey?: string;
  readonly name?: string;
  readonly placement?: NonNullable<TaskSpec['placement']>;
  readonly priority?: PriorityName;
  readonly detach?: boolean;
  readonly after?: readonly string[];
  readonly at?: string;
  readonly every?: string;
  readonly zone?: string;
  readonly overlap?: ScheduleView['overlap'];
  readonly missed?: ScheduleView['missed'];
  readonly array?: { readonly first: number; readonly last: number; readonly step: number };
  readonly each?: boolean;
  readonly maxRunning?: number;
  readonly keepOrder?: boolean;
  readonly failFast?: boolean;
  readonly queueIfUnsatisfiable?: boolean;
}

/** The fields that have a value; undefined when none has. */
function some<T extends object>(fields: T): { [K in keyof T]: NonNullable<T[K]> } | undefined {
  const given = Object.entries(fields).filter(([, value]) => value !== undefined);
  // Only fields without a value were left out.
  return given.length === 0 ? undefined : (Object.fromEntries(given) as never);
}

/** A comment, an empty line, or a variable, whose quoted value may go on over lines. */
const environmentLine =
  /^[ \t]*(#.*|(export[ \t]+)?[A-Za-z_][\w.-]*[ \t]*=[ \t]*("[^"]*".*|'[^']*'.*|`[^`]*`.*|.*))?$/gm;

/** In `a#b`, a password perhaps, begins no comment; but the parser cuts it there unless it has quotes. */
function keepHash(line: string): string {
  const [, start, rest = ''] = /^([^=]*=[ \t]*)([^"'`\s].*)$/.exec(line) ?? [];
  const comment = rest.search(/\s#/);
  const value = (comment === -1 ? rest : rest.slice(0, comment)).trimEnd();
  const quote = ["'", '`', '"'].find((mark) => !value.includes(mark));
  const isKept = start === undefined || !value.includes('#') || quote === undefined;
  return isKept ? line : `${start}${quote}${value}${quote}`;
}

/** The variables of a file for `--env-from`. Throws INVALID_ARGUMENT for a line that sets none. */
export function parseVariables(bytes: Uint8Array, path: string): NodeJS.Dict<string> {
  const text = textOf(bytes, path);
  const rest = text.replace(environmentLine, (known) => known.replace(/[^\n]/g, ''));
  const wrong = rest.split('\n').findIndex((line) => line.trim() !== '');
  if (wrong === -1) return parseEnv(text.replace(environmentLine, keepHash));
  // Not the line itself: such files hold secrets.
  throw new MusterError('INVALID_ARGUMENT', '--env-from: a line of the file sets no variable', {
    details: `${path} line ${wrong + 1}`,
    suggestion: 'write NAME=VALUE, or # before a comment',
  });
}

/** Without the mark that some editors put before it. */
function textOf(bytes: Uint8Array, path: string): string {
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(bytes);
  } catch {
    const isUtf16 = [0xfffe, 0xfeff].includes(((bytes[0] ?? 0) << 8) | (bytes[1] ?? 0));
    throw new MusterError('INVALID_ARGUMENT', '--env-from: the file is no UTF-8', {
      details: `${path} ${isUtf16 ? 'is UTF-16' : 'has other letters, perhaps of Latin-1'}`,
      suggestion: `iconv -f ${isUtf16 ? 'UTF-16' : 'LATIN1'} -t UTF-8 FILE`,
    });
  }
}

/** Variables of `--env NAME=VALUE` and `--env NAME`, on top of those of files. Throws INVALID_ARGUMENT. */
export function taskEnvironment(
  flags: readonly string[],
  fromFiles: Readonly<Record<string, string>>,
  callers: Environment,
): Record<string, string> {
  const result: Record<string, string> = { ...fromFiles };
  for (const flag of flags) {
    const equals = flag.indexOf('=');
    const name = equals < 0 ? flag : flag.slice(0, equals);
    const value = equals < 0 ? callers[name] : flag.slice(equals + 1);
    if (!/^[A-Za-z_][A-Za-z0-9_]*$/.test(name)) {
      throw new MusterError('INVALID_ARGUMENT', `--env: '${name}' is not the name of a variable`, {
        details: 'a name has letters, digits and _, and does not begin with a digit',
        suggestion: 'write --env NAME=VALUE, or --env NAME to pass on the one here',
      });
    }
    if (value === undefined) {
      throw new MusterError('INVALID_ARGUMENT', `--env: there is no variable ${name} here`, {
        suggestion: `give it a value: --env ${name}=…`,
      });
    }
    result[name] = value;
  }
  return result;
}

/** What each flag adds: a name, and its value. */
function recordOf<Value>(
  flags: readonly string[],
  parse: (flag: string) => readonly [string, Value],
): Record<string, Value> {
  return Object.fromEntries(flags.map(parse));
}

/** `NAME`, `NAME=VARIABLE`, `NAME=/run/secrets/FILE`, `NAME=FILE`: with a dot or a dash it is no variable. */
function secretsOf(flags: readonly string[]): Record<string, string> {
  return recordOf(flags, (flag) => {
    const [, name = '', place = name] = /^([^=]*)(?:=(.*))?$/s.exec(flag) ?? [];
    if (/^[A-Za-z_]\w*$/.test(place) || place.startsWith('/')) return [name, place];
    return [name, `/run/secrets/${place}`];
  });
}

/** `TASK`, `TASK:any`: without a word, it has to complete. */
function afterOf(flags: readonly string[]): NonNullable<TaskSpec['after']> {
  return recordOf(flags, (flag) => {
    const [, id = flag, end = 'ok'] = /^(.+):(ok|any|failed)$/.exec(flag) ?? [];
    // The pattern names all there are.
    return [id, end as AfterEnd];
  });
}

function volumesOf(flags: readonly string[]): Record<string, string> {
  return recordOf(flags, (flag) => {
    const [, name, path] = /^([^:/]+):(\/.*)$/s.exec(flag) ?? [];
    if (name !== undefined && path !== undefined) return [name, path];
    throw notPossible('--volume', flag, {
      details: 'a volume has a name, and an absolute path for the program; no folder of a machine',
      suggestion: 'write --volume data:/data',
    });
  });
}

/** `/mnt/models`, or with where the program finds it: `/mnt/models:/models`. */
function mountsOf(flags: readonly string[]): Record<string, string> {
  return recordOf(flags, (flag) => {
    const [, path, place = path] = /^(\/[^:]*?)\/*(?::(\/.*))?$/s.exec(flag) ?? [];
    if (path !== undefined && place !== undefined) return [path, place];
    throw notPossible('--mount', flag, {
      details: 'it takes the path of a folder that the owner of a machine shares: muster shares',
      suggestion: 'write --mount /mnt/models, or --mount /mnt/models:/models',
    });
  });
}

/** `db:5432`; without a port that of HTTP. */
function linksOf(texts: readonly string[]): Record<string, number> {
  return recordOf(texts, (text) => {
    const [, name, digits = '80'] = /^([a-z0-9-]+)(?::(\d{1,5}))?$/.exec(text) ?? [];
    const port = Number(digits);
    if (name !== undefined && port >= 1 && port <= 65_535) return [name, port];
    throw notPossible('--link', text, {
      suggestion: 'name a service, and the port at which it is to be reached: --link db:5432',
    });
  });
}

/** `http` or `8080`, or both: `admin=8081`. */
export function portsOf(
  texts: readonly string[],
  flag = '--port',
): Record<string, { number?: number }> {
  return recordOf(texts, (text) => {
    const [, name, digits] = /^(?:([a-z][a-z0-9_]*)(?:=(?=\d))?)?(\d{1,5})?$/.exec(text) ?? [];
    const number = Number(digits);
    if ((name ?? digits) === undefined || number > 65_535 || number === 0) {
      throw notPossible(flag, text, {
        details: 'a port has a name (small letters, digits), or a number up to 65535, or both',
        suggestion: `write ${flag} http, ${flag} 8080, or ${flag} admin=8081`,
      });
    }
    return [name ?? `port_${digits}`, digits === undefined ? {} : { number }];
  });
}

/** What `muster run` asks for. The server checks the values; here they only find their place. */
export function taskSpec(
  command: readonly string[],
  options: RunOptions,
  deps: {
    readonly env: Readonly<Record<string, string>>;
    readonly inputs: readonly FileRef[];
    readonly stdin: boolean;
  },
): TaskSpec {
  const fields = {
    name: options.name,
    env: some(deps.env),
    secrets: options.secret && secretsOf(options.secret),
    volumes: options.volume && volumesOf(options.volume),
    mounts: options.mount && mountsOf(options.mount),
    caches: options.cache && [...options.cache],
    workdir: options.workdir,
    notify: options.notify && [...options.notify],
    ports: options.port && portsOf(options.port),
    links: options.link && linksOf(options.link),
    stdin: deps.stdin ? ('stream' as const) : undefined,
    terminal: options.tty,
    after: options.after && afterOf(options.after),
    inputs: deps.inputs.length === 0 ? undefined : [...deps.inputs],
    outputs:
      localFlags(options.output).length > 0 ? localFlags(options.output).map(plainGlob) : undefined,
    ...memoryFields(options),
    resources: some({
      cpus: options.cpus,
      memory_bytes: options.memory,
      disk_bytes: options.disk,
      gpus: options.gpus,
      gpu_memory_bytes: options.gpuMemory,
      gpu_compute_capability: options.gpuCapability,
    }),
    limits: some({ pids: options.pids }),
    requirements: some({
      node: options.node,
      platform: options.platform,
      architecture: options.arch,
      tags: options.tag && [...options.tag],
    }),
    image: options.image,
    entrypoint: options.entrypoint === undefined ? undefined : [options.entrypoint],
    isolation: options.isolation,
    network: options.network,
    placement: options.placement,
    priority: options.priority,
    timeout_ms: options.timeout,
    grace_ms: options.grace,
    max_retries: options.retries,
    retry_delay_ms: options.retryDelay,
    on_oom: options.onOom,
    on_disconnect: options.onDisconnect,
    replace_after_ms: options.replaceAfter,
    queue_if_unsatisfiable: options.queueIfUnsatisfiable,
  };
  return { command: [...command], ...some(fields) };
}

const mark = 'mem:';
const isOfMemory = (flag: string) => flag.startsWith(mark);

/** Of `--input` or `--output`, what is about files here. */
export function localFlags(flags: readonly string[] = []): readonly string[] {
  return flags.filter((flag) => !isOfMemory(flag));
}

/** `--input mem:HANDLE[:PATH]` and `--output mem:PATH`. */
function memoryFields(options: {
  readonly input?: readonly string[];
  readonly output?: readonly string[];
}): Pick<TaskSpec, 'memory_inputs' | 'memory_outputs'> {
  const inputs = (options.input ?? []).filter(isOfMemory).map((flag) => {
    const [handle = '', ...path] = flag.slice(mark.length).split(':');
    if (parseHandle(handle) !== undefined) {
      return [path.join(':') || basename(handle), handle.toLowerCase()] as const;
    }
    throw new MusterError('INVALID_ARGUMENT', '--input: this is no handle of memory', {
      details: `'${handle.slice(0, 64)}' should be 16 hexadecimal digits`,
      suggestion: 'write --input mem:HANDLE:PATH; see: muster mem list',
    });
  });
  const outputs = (options.output ?? []).filter(isOfMemory);
  if (outputs.includes(mark))
    throw new MusterError('INVALID_ARGUMENT', '--output: which file is to be left in memory?', {
      suggestion: 'write --output mem:PATH, with its path in the work folder',
    });
  return {
    ...(inputs.length > 0 && { memory_inputs: Object.fromEntries(inputs) }),
    ...(outputs.length > 0 && { memory_outputs: outputs.map((flag) => flag.slice(mark.length)) }),
  };
}
