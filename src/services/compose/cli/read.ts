/** Parses and validates a Compose file, collecting errors with their line numbers. */
import {
  type Document,
  isAlias,
  isMap,
  isNode,
  isScalar,
  isSeq,
  LineCounter,
  parseDocument,
  visit,
} from 'yaml';
import type { Environment } from '../../../cli/environment.ts';
import { mostSimilar } from '../../../lib/compare-names.ts';
import { MusterError, toMusterError } from '../../../lib/errors.ts';
import { type ComposeService, interpolate, knownPortOf, serviceKeys, withPort } from './keys.ts';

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
  const file = readFile(new Place(source, value));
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

function readFile(root: Place): ComposeFile {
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

function readSecret(at: Place): ComposeSecret {
  rejectUnknownKeys(at, ['environment', 'external', 'file', 'name']);
  const fields = new Map(at.fields().map((field) => [field.key, field]));
  const file = fields.get('file')?.text();
  const variable = fields.get('environment')?.text();
  return { ...(file !== undefined && { file }), ...(variable !== undefined && { variable }) };
}

function rejectUnknownKeys(at: Place, known: readonly string[]): void {
  for (const one of at.fields()) if (!known.includes(one.key)) one.problem('unsupported key');
}

function readService(at: Place): ComposeService {
  const service: ComposeService = {
    name: at.key,
    at,
    entrypoint: [],
    command: [],
    replicas: undefined,
    isOptional: false,
    envFiles: [],
    env: {},
    needs: new Map(),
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
  const isNeeded = all.some(({ needs }) => needs.has(name));
  if (!isNeeded || spec.ports !== undefined || number === undefined) return;
  spec.ports = withPort({}, number, true);
}

/** Links a service to its dependencies, so that it reaches them by name as on a Compose network. */
function linkDependencies({ needs, spec }: ComposeService, all: readonly ComposeService[]): void {
  const localPorts = Object.values(spec.ports ?? {}).map(({ number }) => number);
  const links = all.flatMap(({ name, spec: other }) => {
    const [port] = Object.values(other.ports ?? {}).map(({ number }) => number);
    const isReached = needs.has(name) && port !== undefined && !localPorts.includes(port);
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
    for (const [name, need] of service.needs) {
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

/** The document being parsed and the problems found so far. */
interface ComposeSource {
  readonly document: Document;
  readonly lines: LineCounter;
  readonly problems: { readonly line: number; readonly text: string }[];
}

type Path = readonly (string | number)[];

/** A YAML value with its position. Accessors record a problem if the value has the wrong type. */
export class Place {
  readonly #source: ComposeSource;
  readonly #path: Path;
  readonly value: unknown;

  constructor(source: ComposeSource, value: unknown, path: Path = []) {
    this.#source = source;
    this.#path = path;
    this.value = value;
  }

  /** The value's key, or its index in a list. */
  get key(): string {
    return String(this.#path.at(-1) ?? '');
  }

  problem(text: string): void {
    const where = this.#path.join('.');
    const line = lineOf(this.#source, this.#path);
    this.#source.problems.push({ line, text: where === '' ? text : `${where}: ${text}` });
  }

  /** Returns the result of `read`, or records its error as a problem and returns undefined. */
  try<Result>(read: () => Result): Result | undefined {
    try {
      return read();
    } catch (error) {
      this.problem(toMusterError(error).message);
      return undefined;
    }
  }

  get isMap(): boolean {
    return typeof this.value === 'object' && this.value !== null && !Array.isArray(this.value);
  }

  fields(): readonly Place[] {
    if (this.value === null || this.value === undefined) return [];
    if (!this.isMap) {
      this.problem('expected a mapping');
      return [];
    }
    return Object.entries(this.value).map(([key, value]) => this.#inner(key, value));
  }

  /** Returns the items of a list. A single value is treated as a list of one. */
  items(): readonly Place[] {
    if (!Array.isArray(this.value)) return this.value === null ? [] : [this];
    return this.value.map((value: unknown, index) => this.#inner(index, value));
  }

  #inner(key: string | number, value: unknown): Place {
    return new Place(this.#source, value, [...this.#path, key]);
  }

  text(): string {
    const { value } = this;
    if (typeof value === 'string') return value;
    if (typeof value === 'number' || typeof value === 'boolean') return String(value);
    this.problem('expected a string');
    return '';
  }

  number(): number {
    const text = this.text();
    if (/^\d+(\.\d+)?$/.test(text)) return Number(text);
    this.problem('expected a number');
    return 0;
  }
}

/** Returns the line of the key at `path`, or of its nearest ancestor that appears in the file. */
function lineOf({ document, lines }: ComposeSource, path: Path): number {
  let node: unknown = document.contents;
  let line = 1;
  for (const key of path) {
    const target = isAlias(node) ? node.resolve(document) : node;
    const pair = isMap(target)
      ? target.items.find((one) => isScalar(one.key) && String(one.key.value) === key)
      : undefined;
    const item = isSeq(target) && typeof key === 'number' ? target.items[key] : undefined;
    const found = pair?.key ?? item;
    if (!isNode(found) || !found.range) break;
    ({ line } = lines.linePos(found.range[0]));
    node = pair === undefined ? item : pair.value;
  }
  return line;
}
