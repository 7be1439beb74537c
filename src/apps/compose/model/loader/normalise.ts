/** Rewrites the short syntaxes of a Compose file as long ones, and makes its paths absolute. */
import { splitWords } from '../../../../lib/command-text.ts';
import { resolvePath } from './paths.ts';
import type { Value } from './value.ts';

export interface PathContext {
  /** The directory against which relative paths are resolved. */
  readonly directory: string;
  variable(name: string): string | undefined;
  /** Called with the absolute form of each bind mount source that was written as a relative path. */
  onRelativeBind(path: string): void;
  /** Accounts for the values to which an item expands. Returns false if the project is too large. */
  spend(count: number, item: Value): boolean;
}

type Rewrite = (value: Value, context: PathContext) => Value;

/** Docker Compose has no limit, but no service could publish more ports than this. */
const rangeLengthMax = 1024;
/** The long syntax of a port is a mapping with up to four fields. */
const valuesPerPort = 5;

export function absolutePath(path: string, { directory, variable }: PathContext): string {
  const home = /^~(\/|$)/.test(path) ? variable('HOME') : undefined;
  return resolvePath(directory, home === undefined ? path : `${home}${path.slice(1)}`);
}

const path: Rewrite = (value, context) => value.with(absolutePath(value.text() ?? '', context));

export const asList = (value: Value): Value =>
  typeof value.data === 'string' ? value.with([value.part(value.data)]) : value;

const eachItem =
  (rewrite: (item: Value, context: PathContext) => Value | readonly Value[]): Rewrite =>
  (value, context) =>
    value.with(value.items().flatMap((item) => rewrite(item, context)));

const eachEntry =
  (rewrite: Rewrite): Rewrite =>
  (value, context) =>
    value.with(new Map([...value.entries()].map(([key, entry]) => [key, rewrite(entry, context)])));

/** Rewrites the listed keys of a mapping, and keeps the others. */
function keys(rewrites: Readonly<Record<string, Rewrite>>): Rewrite {
  const table = new Map(Object.entries(rewrites));
  return (value, context) => {
    if (value.data === null) return value;
    const entries = [...value.entries()].map(([key, entry]) => {
      const isEmpty = entry.data === null || entry.tag === 'reset';
      return [key, isEmpty ? entry : (table.get(key)?.(entry, context) ?? entry)] as const;
    });
    return value.with(new Map(entries));
  };
}

/** `[A=1, B]` becomes `{A: 1, B: null}`. */
function assignments(value: Value): Value {
  if (!value.isList) return value;
  const entries = value.items().map((item) => {
    if (item.isMapping) item.problem('expected NAME=VALUE; quote an item that contains ": "');
    const [name = '', ...rest] = (item.isMapping ? '' : (item.text() ?? '')).split('=');
    return [name, item.part(rest.length === 0 ? null : rest.join('='))] as const;
  });
  return value.with(new Map(entries.filter(([name]) => name !== '')));
}

/** `[a, b]` becomes `{a: null, b: null}`. */
function names(value: Value): Value {
  if (!value.isList) return value;
  return value.with(new Map(value.items().map((item) => [item.text() ?? '', item.part(null)])));
}

/** A string becomes a mapping with this one key. */
const shorthand = (key: string) => (value: Value) =>
  typeof value.data === 'string' ? value.withFields({ [key]: value.data }) : value;

function words(value: Value): Value {
  if (typeof value.data !== 'string') return value;
  const split = splitWords(value.data) ?? value.problem('a quotation mark is not closed') ?? [];
  return value.with(split.map((word) => value.part(word)));
}

/** Both forms become a list of `HOST=ADDRESS`. */
function hosts(value: Value): Value {
  const pair = (at: Value, host: string, address: string) =>
    at.part(`${host}=${address.replace(/^\[(.*)\]$/, '$1')}`);
  if (value.isMapping) {
    return value.with(
      [...value.entries()].flatMap(([host, addresses]) =>
        asList(addresses)
          .texts()
          .map((address) => pair(addresses, host, address)),
      ),
    );
  }
  return value.with(
    value.items().flatMap((item) => {
      const text = item.text() ?? '';
      const at = text.indexOf(text.includes('=') ? '=' : ':');
      if (at < 1) return item.recover([], 'expected HOST=ADDRESS');
      return pair(item, text.slice(0, at), text.slice(at + 1));
    }),
  );
}

function port(item: Value, context: PathContext): Value | readonly Value[] {
  if (item.isMapping) {
    return item.withFields({ protocol: 'tcp', ...Object.fromEntries(item.entries()) });
  }
  const text = item.text() ?? '';
  const [, address, published = '', target = '', protocol = 'tcp'] =
    /^(?:(?:\[?([\da-f.:]*?)\]?:)?(\d+(?:-\d+)?)?:)?(\d+(?:-\d+)?)(?:\/(\w+))?$/i.exec(
      text.slice(0, 100),
    ) ?? [];
  if (!context.spend(0, item)) return [];
  const targets = portRange(target);
  const hostPorts = portRange(published);
  const isPaired = targets.length === 1 || published === '' || hostPorts.length === targets.length;
  if (targets.length === 0 || !isPaired) {
    const form = `[[ADDRESS:]HOST_PORT:]PORT[/PROTOCOL] with at most ${rangeLengthMax} ports in a range`;
    return item.recover([], `expected ${form}, found "${text.slice(0, 64)}"`);
  }
  if (!context.spend(targets.length * valuesPerPort, item)) return [];
  return targets.map((number, index) =>
    item.withFields({
      target: String(number),
      published:
        published === '' ? undefined : targets.length === 1 ? published : String(hostPorts[index]),
      host_ip: address === '' ? undefined : address,
      protocol: protocol.toLowerCase(),
    }),
  );
}

/** The ports of `80` or `8000-8010`. Empty if the text is not a valid range. */
export function portRange(text: string): readonly number[] {
  if (!/^\d+(-\d+)?$/.test(text)) return [];
  const [first = 0, last = first] = text.split('-').map(Number);
  const length = last - first + 1;
  if (first < 1 || last > 65_535 || length < 1 || length > rangeLengthMax) return [];
  return Array.from({ length }, (_, index) => first + index);
}

function volume(item: Value, context: PathContext): Value | readonly Value[] {
  const long = item.isMapping ? item : longVolume(item);
  if (long === undefined) return [];
  const isBind = long.get('type')?.data === 'bind';
  return keys({
    target: (target) => {
      const text = target.text() ?? '';
      return text.startsWith('/') ? target.with(resolvePath('/', text)) : target;
    },
    source: (source) => {
      if (!isBind) return source;
      const text = source.text() ?? '';
      if (!/^[/~]/.test(text)) context.onRelativeBind(absolutePath(text, context));
      return path(source, context);
    },
  })(long, context);
}

function longVolume(item: Value): Value | undefined {
  const text = item.text() ?? '';
  const parts = text.split(':');
  if (parts.length > 3 || parts.includes('')) {
    return item.problem(`expected [SOURCE:]TARGET[:OPTIONS], found "${text.slice(0, 200)}"`);
  }
  const [source = '', target, optionText] = parts;
  if (target === undefined) return item.withFields({ type: 'volume', target: source });
  const options = optionText?.split(',') ?? [];
  const option = (pattern: RegExp) => options.findLast((one) => pattern.test(one));
  const known = /^(r[ow]|[zZ]|nocopy|r?(shared|slave|private)|cached|delegated|consistent)$/;
  for (const one of options)
    if (!known.test(one))
      item.note(`the unknown mount option "${one}" is ignored, as in Docker Compose`);
  const isBind = /^[./~]/.test(source);
  const bind = {
    create_host_path: 'true',
    selinux: option(/^z$/i),
    propagation: option(/^r?(shared|slave|private)$/),
  };
  return item.withFields({
    type: isBind ? 'bind' : 'volume',
    source,
    target,
    read_only: option(/^r[ow]$/) === 'ro' ? 'true' : undefined,
    bind: isBind ? item.withFields(bind) : undefined,
    volume: option(/^nocopy$/) && item.withFields({ nocopy: 'true' }),
  });
}

function device(item: Value): Value {
  if (item.isMapping) return item;
  const [source = '', second, third] = (item.text() ?? '').split(':');
  const hasTarget = second !== undefined && !/^[rwm]+$/.test(second);
  const permissions = (hasTarget ? third : second) ?? 'rwm';
  return item.withFields({ source, target: hasTarget ? second : source, permissions });
}

const dependency: Rewrite = (value) =>
  value.withFields({
    condition: 'service_started',
    required: 'true',
    ...Object.fromEntries(value.entries()),
  });

const isRemote = (context: string) => /^([a-z][a-z0-9+.-]*:\/\/|git@|github\.com\/)/.test(context);

const build = keys({
  context: (value, context) => (isRemote(value.text() ?? '') ? value : path(value, context)),
  args: assignments,
  labels: assignments,
  extra_hosts: hosts,
});

const service = keys({
  annotations: assignments,
  build: (value, context) => build(shorthand('context')(value), context),
  command: words,
  configs: eachItem(shorthand('source')),
  depends_on: (value, context) => eachEntry(dependency)(names(value), context),
  deploy: keys({ labels: assignments }),
  devices: eachItem(device),
  dns: asList,
  dns_search: asList,
  entrypoint: words,
  env_file: (value, context) =>
    eachItem((item) => keys({ path })(shorthand('path')(item), context))(asList(value), context),
  environment: assignments,
  extends: shorthand('service'),
  extra_hosts: hosts,
  healthcheck: keys({
    test: (test) =>
      typeof test.data === 'string'
        ? test.with([test.part('CMD-SHELL'), test.part(test.data)])
        : test,
  }),
  labels: assignments,
  networks: names,
  ports: eachItem(port),
  secrets: eachItem(shorthand('source')),
  sysctls: assignments,
  tmpfs: asList,
  volumes: eachItem(volume),
});

/** Normalises one document. */
export const normalise: Rewrite = keys({
  services: eachEntry(service),
  secrets: eachEntry(keys({ file: path })),
  configs: eachEntry(keys({ file: path })),
});
