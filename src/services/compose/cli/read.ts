/** Parses and validates a Compose file, collecting errors with their line numbers. */

import { LineCounter, parseDocument, visit } from 'yaml';
import type { Environment } from '../../../cli/environment.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { mostSimilar } from '../../../lib/suggestions.ts';
import { type ComposeService, interpolate, knownPortOf, serviceKeys, withPort } from './keys.ts';
import { type ComposeSource, YamlValue } from './place.ts';

/** Maximum number of problems listed in one error. */
const problemsListedMax = 10;
const serviceName = /^[a-z0-9]([a-z0-9-]*[a-z0-9])?$/;

/**
 * The source of a secret's value. If neither is set, the secret must already exist in the cluster.
 */
interface ComposeSecret {
  readonly file?: string;
  readonly variable?: string;
}

export interface ComposeFile {
  /** The top-level `name`, if the file has one. */
  readonly name: string | undefined;
  /** In dependency order. */
  readonly services: readonly ComposeService[];
  readonly secrets: ReadonlyMap<string, ComposeSecret>;
}

/**
 * Parses a Compose file. Throws INVALID_ARGUMENT, listing the lines that are invalid or
 * unsupported.
 * @param env Variables for `${NAME}` interpolation.
 */
export function readCompose(text: string, path: string, env: Environment): ComposeFile {
  const lines = new LineCounter();
  const document = parseDocument(text, { lineCounter: lines, merge: true, prettyErrors: false });
  const source: ComposeSource = { document, lines, problems: [] };
  for (const { message, pos } of document.errors) {
    source.problems.push({ line: lines.linePos(pos[0]).line, text: message });
  }
  throwIfProblems(source, path);
  visit(document, {
    Scalar(key, node) {
      if (key === 'key' || typeof node.value !== 'string') return;
      try {
        node.value = interpolate(node.value, env);
      } catch (error) {
        const { line } = lines.linePos(node.range?.[0] ?? 0);
        source.problems.push({ line, text: toMusterError(error).message });
      }
    },
  });
  let value: unknown;
  try {
    value = document.toJS();
  } catch {
    source.problems.push({ line: 1, text: 'excessive YAML alias expansion' });
  }
  const file = readFile(new YamlValue(source, value));
  throwIfProblems(source, path);
  return file;
}

function throwIfProblems({ problems }: ComposeSource, path: string): void {
  if (problems.length === 0) return;
  const sorted = problems.toSorted((a, b) => a.line - b.line);
  const listed = sorted
    .slice(0, problemsListedMax)
    .map(({ line, text }) => `line ${line}: ${text}`);
  if (sorted.length > listed.length) listed.push(`and ${sorted.length - listed.length} more`);
  throw new MusterError('INVALID_ARGUMENT', `cannot deploy ${path}`, {
    details: listed.join('\n  '),
    suggestion: 'fix these lines; see docs/reference/compose.md for the supported keys',
  });
}

function readFile(root: YamlValue): ComposeFile {
  const secrets = new Map<string, ComposeSecret>();
  const services: ComposeService[] = [];
  let name: string | undefined;
  for (const part of root.fields()) {
    if (part.key === 'name') name = part.text();
    else if (part.key === 'services') services.push(...part.fields().map(readService));
    else if (part.key === 'secrets') {
      for (const one of part.fields()) secrets.set(one.key, readSecret(one));
    } else if (part.key === 'volumes') {
      for (const one of part.fields())
        rejectUnknownKeys(one, ['driver', 'external', 'labels', 'name']);
    } else if (!/^(version|networks|x-.*)$/.test(part.key)) part.problem('unsupported key');
  }
  if (services.length === 0) root.problem('no services are defined');
  checkReferences(services, secrets);
  for (const service of services) addDefaultPort(service, services);
  for (const service of services) linkDependencies(service, services);
  return { name, services: sortByDependency(services), secrets };
}

function readSecret(at: YamlValue): ComposeSecret {
  rejectUnknownKeys(at, ['environment', 'external', 'file', 'name']);
  const fields = new Map(at.fields().map((field) => [field.key, field]));
  const file = fields.get('file')?.text();
  const variable = fields.get('environment')?.text();
  return { ...(file !== undefined && { file }), ...(variable !== undefined && { variable }) };
}

function rejectUnknownKeys(at: YamlValue, known: readonly string[]): void {
  for (const one of at.fields()) if (!known.includes(one.key)) one.problem('unsupported key');
}

function readService(at: YamlValue): ComposeService {
  const service: ComposeService = {
    name: at.key,
    at,
    entrypoint: [],
    command: [],
    replicas: undefined,
    isOptional: false,
    envFiles: [],
    env: {},
    dependsOn: new Map(),
    loopbackPorts: new Map(),
    spec: {},
  };
  if (!serviceName.test(at.key)) {
    at.problem('a service name must be a valid hostname: lowercase letters, digits and dashes');
  }
  for (const one of at.fields()) {
    if (one.key.startsWith('x-')) continue;
    const key = Object.hasOwn(serviceKeys, one.key) ? serviceKeys[one.key] : undefined;
    if (key !== undefined) key.read?.(one, service);
    else {
      const similar = mostSimilar(one.key, Object.keys(serviceKeys));
      one.problem(`unsupported key${similar === undefined ? '' : `; did you mean ${similar}?`}`);
    }
  }
  const words = [...service.entrypoint, ...service.command];
  if (words.length === 0 && !('image' in service.spec)) at.problem('image or command is required');
  return service;
}

/** Gives a dependency that lists no ports the default port of its image, as a private port. */
function addDefaultPort({ name, spec }: ComposeService, all: readonly ComposeService[]): void {
  const number = knownPortOf(spec.image);
  const isNeeded = all.some(({ dependsOn }) => dependsOn.has(name));
  if (!isNeeded || spec.ports !== undefined || number === undefined) return;
  spec.ports = withPort({}, number, true);
}

/** Links a service to its dependencies, so that it reaches them by name as on a Compose network. */
function linkDependencies(
  { dependsOn, spec }: ComposeService,
  all: readonly ComposeService[],
): void {
  const localPorts = Object.values(spec.ports ?? {}).map(({ number }) => number);
  const links = all.flatMap(({ name, spec: other }) => {
    const [port] = Object.values(other.ports ?? {}).map(({ number }) => number);
    const isReached = dependsOn.has(name) && port !== undefined && !localPorts.includes(port);
    return isReached ? [[name, port] as const] : [];
  });
  if (links.length > 0) spec.links = Object.fromEntries(links);
}

function checkReferences(
  services: readonly ComposeService[],
  secrets: ReadonlyMap<string, ComposeSecret>,
): void {
  const users = new Map<string, string>();
  for (const { name, at, spec } of services) {
    for (const secret of Object.keys(spec.secrets ?? {})) {
      if (!secrets.has(secret))
        at.problem(`the secret ${secret} is not defined in the top-level secrets`);
    }
    for (const volume of Object.keys(spec.volumes ?? {})) {
      const other = users.get(volume);
      if (other === undefined) users.set(volume, name);
      else at.problem(`the volume ${volume} is already used by ${other} and cannot be shared`);
    }
  }
}

/** Sorts services topologically, otherwise keeping the file's order. */
function sortByDependency(services: readonly ComposeService[]): readonly ComposeService[] {
  const sorted = new Set<ComposeService>();
  const add = (service: ComposeService, path: readonly ComposeService[]) => {
    for (const [name, need] of service.dependsOn) {
      const found = services.find((one) => one.name === name);
      if (found === undefined) need.problem(`undefined service ${name}`);
      else if (path.includes(found)) need.problem(`circular dependency on ${name}`);
      else if (!sorted.has(found)) add(found, [...path, found]);
    }
    sorted.add(service);
  };
  for (const service of services) if (!sorted.has(service)) add(service, [service]);
  return [...sorted];
}
