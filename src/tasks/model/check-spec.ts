import { parseImageName } from '../../drivers/images/model/reference.ts';
import { MusterError } from '../../lib/errors.ts';
import { limits } from '../../lib/limits.ts';
import { checkMountPoints } from './mount-points.ts';
import { needsSandbox } from './placement/demand.ts';
import { whereOf } from './placement/selector.ts';
import { inputOfImage, type TaskSpec } from './spec.ts';

/** Not `__proto__`, which is no name like any other where names are keys of objects. */
const environmentName = /^(?!__proto__$)[A-Za-z_][A-Za-z0-9_]*$/;

/**
 * What the schema of a task cannot say. Undefined when the spec is sound; else the first fault, as
 * INVALID_ARGUMENT or PAYLOAD_TOO_LARGE that names the field. The schema has been checked before.
 * @param where stands before the names of fields, e.g. `tasks/3/`
 */
export function checkSpec(spec: TaskSpec, where = ''): MusterError | undefined {
  for (const check of checks) {
    const found = check(spec);
    if (found !== undefined) return toError(found, where);
  }
  return undefined;
}

interface Fault {
  readonly field: string;
  readonly details: string;
  readonly tooLarge?: boolean;
}

const checks: readonly ((spec: TaskSpec) => Fault | undefined)[] = [
  checkCommand,
  checkWhere,
  checkImage,
  checkTerminal,
  checkHealth,
  checkPublished,
  checkPrivatePorts,
  checkLinks,
  checkEnvironment,
  checkSecrets,
  checkVolumes,
  checkIsolation,
  checkFiles,
  checkGpus,
  checkTimes,
  checkSize,
];

function toError({ field, details, tooLarge }: Fault, where: string): MusterError {
  if (!tooLarge) {
    return new MusterError('INVALID_ARGUMENT', `the field ${where}${field} is not valid`, {
      details,
    });
  }
  return new MusterError('PAYLOAD_TOO_LARGE', 'the task is too large', {
    details: where + details,
    suggestion: 'pass long data in an input file',
  });
}

function checkCommand(spec: TaskSpec): Fault | undefined {
  if (spec.command.length === 0 && spec.image === undefined) {
    return fault('command', 'it must have at least 1 items, as there is no image');
  }
  return spec.command[0] === '' ? fault('command/0', 'the program has no name') : undefined;
}

function checkWhere({ requirements }: TaskSpec): Fault | undefined {
  const problem = requirements?.node === undefined ? null : whereOf(requirements.node).problem;
  return problem === null ? undefined : fault('requirements/node', problem);
}

/** In its own network, one port is for one of the two. */
function checkLinks({ links, ports = {}, isolation }: TaskSpec): Fault | undefined {
  if (links === undefined) return undefined;
  const own = Object.values(ports).map(({ number }) => number);
  const name = Object.keys(links).find((each) => own.includes(links[each]));
  if (name !== undefined) return fault(`links/${name}`, 'it listens at this port itself');
  const isOpen = isolation === 'none' || isolation === 'limits';
  if (Object.keys(links).length === 0 || !isOpen) return undefined;
  return fault('links', `it has no network of its own with isolation ${isolation}`);
}

function checkPublished({ lifetime, ports }: TaskSpec): Fault | undefined {
  if (lifetime === 'service' || ports === undefined) return undefined;
  const name = Object.keys(ports).find((each) => ports[each]?.publish !== undefined);
  if (name === undefined) return undefined;
  return fault(`ports/${name}/publish`, 'only ports of services are published');
}

function checkPrivatePorts({ ports = {} }: TaskSpec): Fault | undefined {
  const entries = Object.entries(ports);
  for (const [index, [name, { number, publish, private: isPrivate }]] of entries.entries()) {
    if (!isPrivate) continue;
    const field = `ports/${name}`;
    if (publish !== undefined) {
      return fault(field, 'a private port cannot be published; remove `private` or `publish`');
    }
    if (number === undefined && index > 0) {
      return fault(field, `links select this port by number; give it one, such as ${name}=9000`);
    }
    if (number !== undefined && entries.some(([, it]) => it.number === number && !it.private)) {
      return fault(field, `port ${number} is both public and private; list it only once`);
    }
  }
  return undefined;
}

function checkTerminal({ terminal, stdin, lifetime }: TaskSpec): Fault | undefined {
  if (!terminal) return undefined;
  if (lifetime === 'service') return fault('terminal', 'nobody sits at a service');
  return stdin === 'stream'
    ? fault('stdin', 'what is typed at its terminal is its input')
    : undefined;
}

function checkHealth({ health, ports = {} }: TaskSpec): Fault | undefined {
  if (health === undefined) return undefined;
  if (health.http !== undefined && health.command !== undefined)
    return fault('health', 'it is asked by http or by command, not both');
  if (Object.keys(ports).length > 0) return undefined;
  return fault('health', 'it is asked on its first port, and it has none: name one in ports');
}

function checkImage({ image, entrypoint, inputs = [], isolation }: TaskSpec): Fault | undefined {
  if (image === undefined) {
    if (entrypoint !== undefined) return fault('entrypoint', 'only an image has one');
    return isolation === 'container' ? fault('isolation', 'a container needs an image') : undefined;
  }
  if (isolation === 'none' || isolation === 'limits') {
    return fault('isolation', `an image needs a sandbox, and this is ${quote(isolation)}`);
  }
  const path = inputOfImage(image);
  if (path === null) {
    return parseImageName(image)
      ? undefined
      : fault('image', `${quote(image)} is no name of an image, such as python:3 or ./site.tar`);
  }
  if (inputs.some((input) => input.path === path)) return undefined;
  return fault('image', `there is no input ${quote(path)}`);
}

function checkEnvironment(spec: TaskSpec): Fault | undefined {
  if (spec.env === undefined) return undefined;
  for (const name of Object.keys(spec.env)) {
    if (environmentName.test(name)) continue;
    return fault(
      'env',
      `${quote(name)} is no name of a variable: letters, digits and _ are allowed, no digit first`,
    );
  }
  return undefined;
}

function checkSecrets({ secrets, env = {} }: TaskSpec): Fault | undefined {
  if (secrets === undefined) return undefined;
  const places = Object.values(secrets);
  for (const [index, place] of places.entries()) {
    const isTaken = places.indexOf(place) !== index || Object.hasOwn(env, place);
    if (isTaken) return fault('secrets', `${quote(place)} has another value already`);
    if (!place.startsWith('/') && !environmentName.test(place)) {
      return fault('secrets', `${quote(place)} is no name of a variable`);
    }
  }
  return undefined;
}

function checkVolumes({ volumes, mounts, image }: TaskSpec): Fault | undefined {
  if (volumes === undefined && mounts === undefined) return undefined;
  return checkMountPoints({
    volumes: Object.values(volumes ?? {}),
    mounts: Object.values(mounts ?? {}),
    hasImage: image !== undefined,
  });
}

function checkIsolation(spec: TaskSpec): Fault | undefined {
  const { isolation = 'sandbox' } = spec;
  if (isolation === 'sandbox' || isolation === 'container' || !needsSandbox(spec)) return undefined;
  return fault('isolation', `only a sandbox has files in places of their own: ${isolation}`);
}

function checkFiles(spec: TaskSpec): Fault | undefined {
  if (!spec.inputs && !spec.memory_inputs && !spec.outputs) return undefined;
  const seen = new Set<string>();
  const paths = (spec.inputs ?? []).map(({ path }) => path);
  for (const path of [...paths, ...Object.keys(spec.memory_inputs ?? {})]) {
    if (!isPlainPath(path)) return fault('inputs', `${quote(path)} ${plainPath}`);
    if (seen.has(path)) return fault('inputs', `${quote(path)} is named twice`);
    seen.add(path);
  }
  for (const path of seen) {
    const directory = [...parents(path)].find((parent) => seen.has(parent));
    if (directory !== undefined) {
      return fault(
        'inputs',
        `${quote(directory)} cannot be a file and the folder of ${quote(path)}`,
      );
    }
  }
  for (const output of spec.outputs ?? []) {
    if (!isPlainPath(output)) return fault('outputs', `${quote(output)} ${plainPath}`);
    if (output.includes('{')) return fault('outputs', `${quote(output)} ${noBraces}`);
  }
  return undefined;
}

function checkGpus({ resources }: TaskSpec): Fault | undefined {
  if (resources?.gpus !== 0) return undefined;
  const field = (['gpu_memory_bytes', 'gpu_compute_capability'] as const).find(
    (name) => resources[name] !== undefined,
  );
  if (field === undefined) return undefined;
  return fault(`resources/${field}`, 'it says what GPUs must be like, and gpus is 0');
}

function checkTimes(spec: TaskSpec): Fault | undefined {
  if (spec.start_at !== undefined && Number.isNaN(Date.parse(spec.start_at))) {
    return fault('start_at', `${quote(spec.start_at)} is no time`);
  }
  if (
    spec.replace_after_ms !== undefined &&
    (spec.on_disconnect ?? 'reschedule') !== 'reschedule'
  ) {
    return fault(
      'replace_after_ms',
      `it only has a meaning with on_disconnect "reschedule", not with ${quote(spec.on_disconnect ?? '')}`,
    );
  }
  return undefined;
}

function checkSize(spec: TaskSpec): Fault | undefined {
  const text = JSON.stringify(spec);
  // None takes more than three bytes.
  if (text.length * 3 <= limits.specBytesMax) return undefined;
  const bytes = new TextEncoder().encode(text).length;
  if (bytes <= limits.specBytesMax) return undefined;
  return {
    field: '',
    details: `as JSON it takes ${bytes} bytes; at most ${limits.specBytesMax} are allowed`,
    tooLarge: true,
  };
}

const noBraces = 'has a brace: name each file by itself; for a brace in a name write "?"';
const plainPath = 'has an empty or "." part: write the path without them';

/** No empty and no `.` segments; the schema already refuses `..`, absolute paths, NUL and backslash. */
function isPlainPath(path: string): boolean {
  return path.split('/').every((segment) => segment !== '' && segment !== '.');
}

/** `a/b/c` → `a`, `a/b`. */
function* parents(path: string): Generator<string> {
  for (let slash = path.indexOf('/'); slash !== -1; slash = path.indexOf('/', slash + 1)) {
    yield path.slice(0, slash);
  }
}

/** Shows text that came from outside: bounded, control characters visible. */
function quote(text: string): string {
  return JSON.stringify(text.length > 80 ? `${text.slice(0, 80)}…` : text);
}

function fault(field: string, details: string): Fault {
  return { field, details };
}
