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

/** Problems that are told at once. */
const problemsToldMax = 10;
const serviceName = /^[a-z0-9]([a-z0-9-]*[a-z0-9])?$/;

/** Where the value of a secret comes from; neither: it is in the cluster. */
interface ComposeSecret {
  readonly file?: string;
  readonly variable?: string;
}

export interface ComposeFile {
  /** The top-level `name`, if the file has one. */
  readonly name: string | undefined;
  /** Each after those that it needs. */
  readonly services: readonly ComposeService[];
  readonly secrets: ReadonlyMap<string, ComposeSecret>;
}

/**
 * What a Compose file asks for. Rejects with INVALID_ARGUMENT that names every line which Muster could not do
 * as it says.
 * @param env for `${NAME}` in the file
 */
export function readCompose(text: string, path: string, env: Environment): ComposeFile {
  const lines = new LineCounter();
  const document = parseDocument(text, { lineCounter: lines, merge: true, prettyErrors: false });
  const source: ComposeSource = { document, lines, problems: [] };
  for (const { message, pos } of document.errors) {
    source.problems.push({ line: lines.linePos(pos[0]).line, text: message });
  }
  refuseProblems(source, path);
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
    source.problems.push({ line: 1, text: 'an alias in it stands for far too much' });
  }
  const file = readFile(new Place(source, value));
  refuseProblems(source, path);
  return file;
}

function refuseProblems({ problems }: ComposeSource, path: string): void {
  if (problems.length === 0) return;
  const sorted = problems.toSorted((a, b) => a.line - b.line);
  const told = sorted.slice(0, problemsToldMax).map(({ line, text }) => `line ${line}: ${text}`);
  if (sorted.length > told.length) told.push(`and ${sorted.length - told.length} more`);
  throw new MusterError('INVALID_ARGUMENT', `${path} cannot be deployed as it is`, {
    details: told.join('\n  '),
    suggestion: 'change these lines; what works stands in docs/reference/compose.md',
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
      for (const one of part.fields()) refuseOthers(one, ['driver', 'external', 'labels', 'name']);
    } else if (!/^(version|networks|x-.*)$/.test(part.key)) part.problem('this is not supported');
  }
  if (services.length === 0) root.problem('there are no services');
  checkTogether(services, secrets);
  for (const service of services) openIfNeeded(service, services);
  for (const service of services) linkToNeeded(service, services);
  return { name, services: inOrder(services), secrets };
}

function readSecret(at: Place): ComposeSecret {
  refuseOthers(at, ['environment', 'external', 'file', 'name']);
  const fields = new Map(at.fields().map((field) => [field.key, field]));
  const file = fields.get('file')?.text();
  const variable = fields.get('environment')?.text();
  return { ...(file !== undefined && { file }), ...(variable !== undefined && { variable }) };
}

function refuseOthers(at: Place, known: readonly string[]): void {
  for (const one of at.fields()) if (!known.includes(one.key)) one.problem('this is not supported');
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
    at.problem('a service is called by small letters, digits and dashes: it is also a host name');
  }
  for (const one of at.fields()) {
    if (one.key.startsWith('x-')) continue;
    const key = Object.hasOwn(serviceKeys, one.key) ? serviceKeys[one.key] : undefined;
    if (key !== undefined) key.read?.(one, service);
    else {
      const similar = mostSimilar(one.key, Object.keys(serviceKeys));
      one.problem(`this is not supported${similar === undefined ? '' : `; is ${similar} meant?`}`);
    }
  }
  const words = [...service.entrypoint, ...service.command];
  if (words.length === 0 && !('image' in service.spec)) at.problem('it has no command');
  return service;
}

/** Others reach it by a port that it has, said or not. */
function openIfNeeded({ name, spec }: ComposeService, all: readonly ComposeService[]): void {
  const number = knownPortOf(spec.image);
  const isNeeded = all.some(({ needs }) => needs.has(name));
  if (!isNeeded || spec.ports !== undefined || number === undefined) return;
  spec.ports = withPort({}, number, true);
}

/** Those that it needs are reached by their names, as in the network of Compose. */
function linkToNeeded({ needs, spec }: ComposeService, all: readonly ComposeService[]): void {
  const own = Object.values(spec.ports ?? {}).map(({ number }) => number);
  const links = all.flatMap(({ name, spec: other }) => {
    const [port] = Object.values(other.ports ?? {}).map(({ number }) => number);
    const isReached = needs.has(name) && port !== undefined && !own.includes(port);
    return isReached ? [[name, port] as const] : [];
  });
  if (links.length > 0) spec.links = Object.fromEntries(links);
}

function checkTogether(
  services: readonly ComposeService[],
  secrets: ReadonlyMap<string, ComposeSecret>,
): void {
  const users = new Map<string, string>();
  for (const { name, at, spec } of services) {
    for (const secret of Object.keys(spec.secrets ?? {})) {
      if (!secrets.has(secret)) at.problem(`the secret ${secret} is not among the secrets`);
    }
    for (const volume of Object.keys(spec.volumes ?? {})) {
      const other = users.get(volume);
      if (other === undefined) users.set(volume, name);
      else at.problem(`the volume ${volume} is used by ${other}, and only one service can`);
    }
  }
}

/** Each after those that it needs, else as they stand in the file. */
function inOrder(services: readonly ComposeService[]): readonly ComposeService[] {
  const sorted = new Set<ComposeService>();
  const add = (service: ComposeService, path: readonly ComposeService[]) => {
    for (const [name, need] of service.needs) {
      const found = services.find((one) => one.name === name);
      if (found === undefined) need.problem(`there is no service ${name}`);
      else if (path.includes(found)) need.problem(`${name} needs this one itself`);
      else if (!sorted.has(found)) add(found, [...path, found]);
    }
    sorted.add(service);
  };
  for (const service of services) if (!sorted.has(service)) add(service, [service]);
  return [...sorted];
}

/** A file that is being read, with all that is wrong in it. */
interface ComposeSource {
  readonly document: Document;
  readonly lines: LineCounter;
  readonly problems: { readonly line: number; readonly text: string }[];
}

type Path = readonly (string | number)[];

/** A value in a YAML file, which knows where it stands. What is not as it should be becomes a problem. */
export class Place {
  readonly #source: ComposeSource;
  readonly #path: Path;
  readonly value: unknown;

  constructor(source: ComposeSource, value: unknown, path: Path = []) {
    this.#source = source;
    this.#path = path;
    this.value = value;
  }

  /** Its key, or its number in a list. */
  get key(): string {
    return String(this.#path.at(-1) ?? '');
  }

  problem(text: string): void {
    const where = this.#path.join('.');
    const line = lineOf(this.#source, this.#path);
    this.#source.problems.push({ line, text: where === '' ? text : `${where}: ${text}` });
  }

  /** What `read` gives; what it throws becomes a problem. */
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
      this.problem('keys with values are needed here');
      return [];
    }
    return Object.entries(this.value).map(([key, value]) => this.#inner(key, value));
  }

  /** The items of a list; a single value counts as one. */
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
    this.problem('a text is needed here');
    return '';
  }

  number(): number {
    const text = this.text();
    if (/^\d+(\.\d+)?$/.test(text)) return Number(text);
    this.problem('a number is needed here');
    return 0;
  }
}

/** Of the key, or of the last one on the way there that the file itself has. */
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
