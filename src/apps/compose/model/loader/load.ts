/** Loads a Compose project: environment files, overrides, `extends`, `include` and profiles. */
import { readEnvFile } from './env-file.ts';
import { merge } from './merge.ts';
import { absolutePath, asList, normalise, type PathContext } from './normalise.ts';
import { Budget, parseComposeFile } from './parse.ts';
import { baseNameOf, directoryOf, pathWithin, resolvePath } from './paths.ts';
import { Diagnostics, Value } from './value.ts';

/** The files and environment variables of the user. Paths are absolute. */
export interface Workspace {
  /** The project directory. */
  readonly directory: string;
  /** Returns the text of a file, or undefined if there is no such file. */
  read(path: string): string | undefined;
  variable(name: string): string | undefined;
}

/** Paths are relative to the project directory, or absolute. */
export interface LoadOptions {
  /** Later files override earlier ones. */
  readonly files: readonly string[];
  /** Overrides the project name. */
  readonly name?: string | undefined;
  /** Files to read instead of `.env`. */
  readonly envFiles?: readonly string[] | undefined;
  readonly profiles?: readonly string[] | undefined;
  /** Select only these services and their dependencies. */
  readonly services?: readonly string[] | undefined;
}

export interface LoadedProject {
  readonly name: string;
  /** Whether the name was derived from the project directory. */
  readonly isNameDerived: boolean;
  /** The merged document in long syntax. */
  readonly root: Value;
  /** The selected services, each after its dependencies. Their `environment` includes `env_file`. */
  readonly services: ReadonlyMap<string, Value>;
  /** The bind mount sources that were written as relative paths. */
  readonly relativeBinds: ReadonlySet<string>;
  /** The Compose files and the environment files that exist, by absolute path. */
  readonly files: ReadonlyMap<string, FileKind>;
  readonly diagnostics: Diagnostics;
  /** The variables of the environment and of `.env`. */
  variable(name: string): string | undefined;
}

type FileKind = 'compose' | 'env';
type Variables = (name: string) => string | undefined;

const nestingMax = 16;
const resourceKinds = ['services', 'volumes', 'networks', 'secrets', 'configs'];

/** Loads a project. Problems are reported in the result's `diagnostics`. */
export function loadProject(workspace: Workspace, options: LoadOptions): LoadedProject {
  const { directory } = workspace;
  const paths = options.files.map((file) => resolvePath(directory, file));
  const loader = new Loader(workspace, paths[0] ?? directory);
  const envFiles = options.envFiles?.map((file) => loader.origin.part(file));
  const outer = loader.withEnvFiles(workspace.variable, directory, envFiles);
  // The name is itself a variable, so the files are first parsed only to find it.
  const declared = () => new Loader(workspace, '').declaredName(paths, outer);
  const explicit = [options.name, outer('COMPOSE_PROJECT_NAME')].find(Boolean) ?? declared();
  const name = (explicit ?? baseNameOf(directory))
    .toLowerCase()
    .replace(/[^a-z0-9_-]/g, '')
    .replace(/^[_-]+/, '');
  const variable: Variables = (key) => (key === 'COMPOSE_PROJECT_NAME' ? name : outer(key));
  const files = paths.map((path) => loader.origin.part(path));
  const root = loader.model(files, loader.context(directory, variable), []);
  if (name === '')
    root.problem('the project needs a name: set the top-level name, or use --project');
  const profiles = options.profiles ?? variable('COMPOSE_PROFILES')?.split(',') ?? [];
  const selected = selectServices(
    withOwnContainersResolved(root),
    options.services ?? [],
    profiles,
  );
  const services = new Map(
    [...selected].map(([key, service]) => [key, loader.withEnvironment(service, variable)]),
  );
  const { diagnostics, relativeBinds } = loader;
  const isNameDerived = explicit === undefined;
  return {
    name,
    isNameDerived,
    root,
    services,
    relativeBinds,
    files: loader.files,
    diagnostics,
    variable,
  };
}

class Loader {
  readonly diagnostics = new Diagnostics();
  readonly relativeBinds = new Set<string>();
  readonly files = new Map<string, FileKind>();
  /** The location of problems that no line causes. */
  readonly origin: Value;
  readonly #workspace: Workspace;
  readonly #budget = new Budget();

  constructor(workspace: Workspace, firstPath: string) {
    this.#workspace = workspace;
    this.origin = new Value(
      null,
      { file: this.#shown(firstPath), line: 1, key: '' },
      this.diagnostics,
    );
  }

  context(directory: string, variable: Variables): PathContext {
    return {
      directory,
      variable,
      onRelativeBind: (path) => this.relativeBinds.add(path),
      spend: (count, { at }) => this.#budget.spend(count, at, this.diagnostics),
    };
  }

  declaredName(paths: readonly string[], variable: Variables): string | undefined {
    const names = paths
      .flatMap((path) => this.#parse(path, this.origin, variable))
      .map((document) => document.get('name')?.text());
    return names.findLast(Boolean);
  }

  /** Adds the variables of the given files, or else of `.env`, below those of `outer`. */
  withEnvFiles(
    outer: Variables,
    directory: string,
    files: readonly Value[] | undefined,
  ): Variables {
    const variables = new Map<string, string>();
    for (const at of files ?? [this.origin.part('.env')]) {
      const path = resolvePath(directory, at.text() ?? '');
      const text = this.#read(path, at, files !== undefined);
      readEnvFile({ file: this.#shown(path), text }, variables, outer, this.diagnostics);
    }
    return (name) => outer(name) ?? variables.get(name);
  }

  /**
   * Loads and merges files.
   * @param including The files whose `include` leads here.
   */
  model(files: readonly Value[], context: PathContext, including: readonly string[]): Value {
    let model: Value | undefined;
    for (const at of files) {
      const path = absolutePath(at.text() ?? '', context);
      if (including.includes(path) || including.length > nestingMax) {
        at.problem(`${this.#shown(path)} includes itself, or includes are nested too deeply`);
        continue;
      }
      for (const document of this.#documents(path, at, context)) {
        const included = this.#withIncludes(document, context, [...including, path]);
        const services = included.get('services');
        const extended = [...(services?.entries() ?? [])].map(
          ([name, service]) => [name, this.#extended(service, included, context, 0)] as const,
        );
        const own = new Map(included.entries());
        if (services) own.set('services', services.with(new Map(extended)));
        model = merge(model, included.with(own));
      }
    }
    return model ?? this.origin;
  }

  /** Replaces `env_file` with its variables, and resolves the variables that have no value. */
  withEnvironment(service: Value, variable: Variables): Value {
    const own = new Map<string, Value>();
    for (const [name, value] of service.get('environment')?.entries() ?? []) {
      own.set(name, value.data === null ? value.with(variable(name) ?? null) : value);
    }
    const outer: Variables = (name) => {
      const data = variable(name) ?? own.get(name)?.data;
      return typeof data === 'string' ? data : undefined;
    };
    const fromFiles = new Map<string, string>();
    for (const item of service.get('env_file')?.items() ?? []) {
      const { path: at, required, format } = item.fields('path', 'required', 'format');
      const path = at?.text() ?? item.problem('path is required');
      if (path === undefined) continue;
      const text = this.#read(path, item, required?.boolean() ?? true);
      const isRaw = format?.choice('raw') !== undefined;
      readEnvFile({ file: this.#shown(path), text, isRaw }, fromFiles, outer, this.diagnostics);
    }
    const at = service.get('environment') ?? service.get('env_file');
    if (at === undefined) return service;
    const inherited = [...fromFiles].map(([name, text]) => [name, at.part(text)] as const);
    const environment = at.with(new Map([...inherited, ...own]));
    return service.withFields({
      ...Object.fromEntries(service.entries()),
      environment,
      env_file: undefined,
    });
  }

  #withIncludes(document: Value, context: PathContext, including: readonly string[]): Value {
    const entries = new Map(document.entries());
    entries.delete('include');
    for (const item of document.get('include')?.items() ?? []) {
      const long = item.isMapping ? item : item.withFields({ path: item });
      const fields = long.fields('path', 'project_directory', 'env_file');
      const absolute = (value: Value) => value.with(absolutePath(value.text() ?? '', context));
      const list = (value: Value | undefined) => value && asList(value).items().map(absolute);
      const files = list(fields.path) ?? item.problem('path is required') ?? [];
      const directory =
        list(fields.project_directory)?.[0]?.text() ?? directoryOf(files[0]?.text() ?? '/');
      const variable = this.withEnvFiles(context.variable, directory, list(fields.env_file));
      const model = this.model(files, this.context(directory, variable), including);
      for (const kind of resourceKinds) {
        const imported = model.get(kind);
        if (imported === undefined) continue;
        const resources = [...imported.entries()].map(([name, value]) => {
          const resolved =
            kind === 'services'
              ? this.withEnvironment(withContext(value, directory), variable)
              : value;
          return [name, resolved] as const;
        });
        // The including file can override what it includes.
        const own = entries.get(kind);
        const base = imported.with(new Map(resources));
        entries.set(kind, own === undefined ? base : merge(base, own, kind));
      }
    }
    return document.with(entries);
  }

  #extended(service: Value, document: Value, context: PathContext, depth: number): Value {
    const reference = service.get('extends');
    if (reference === undefined) return service;
    const own = service.withFields({
      ...Object.fromEntries(service.entries()),
      extends: undefined,
    });
    if (depth > nestingMax) return reference.recover(own, 'the service extends itself');
    const { file, service: named } = reference.fields('file', 'service');
    const name = named?.text() ?? '';
    const path = file && absolutePath(file.text() ?? '', context);
    const there = path === undefined ? context : this.context(directoryOf(path), context.variable);
    const other = path === undefined ? document : this.#documents(path, reference, there)[0];
    if (other === undefined) return own;
    const base = other.get('services')?.entries().get(name);
    if (base === undefined) return reference.recover(own, `the service "${name}" is not defined`);
    const inherited = this.#extended(withContext(base, there.directory), other, there, depth + 1);
    if (!this.#budget.spend(JSON.stringify(inherited).length / 32, own.at, this.diagnostics))
      return own;
    return own.with(merge(merge(undefined, inherited, 'services.base'), own, 'services.base').data);
  }

  #documents(path: string, at: Value, context: PathContext): Value[] {
    return this.#parse(path, at, context.variable).map((document) => normalise(document, context));
  }

  #parse(path: string, at: Value, variable: Variables): Value[] {
    const context = { diagnostics: this.diagnostics, budget: this.#budget, variable };
    return parseComposeFile(this.#read(path, at, true, 'compose'), this.#shown(path), context);
  }

  /** Returns an empty text for a file that is missing. */
  #read(path: string, at: Value, isRequired: boolean, kind: FileKind = 'env'): string {
    const text = this.#workspace.read(path);
    if (text !== undefined && this.files.get(path) !== 'env') this.files.set(path, kind);
    if (text === undefined && isRequired)
      at.problem(`the file ${this.#shown(path)} does not exist`);
    return this.#budget.spend(1 + (text?.length ?? 0) / 32, at.at, this.diagnostics)
      ? (text ?? '')
      : '';
  }

  #shown(path: string): string {
    return pathWithin(this.#workspace.directory, path) ?? path;
  }
}

/** Gives a `build` without a context the directory of the file that defines it. */
function withContext(service: Value, directory: string): Value {
  const build = service.get('build');
  if (build === undefined || build.get('context') !== undefined) return service;
  return service.withFields({
    ...Object.fromEntries(service.entries()),
    build: build.withFields({ ...Object.fromEntries(build.entries()), context: directory }),
  });
}

/** Turns `network_mode: container:NAME` into `service:KEY` if a service has that `container_name`. */
function withOwnContainersResolved(root: Value): Value {
  const services = root.get('services');
  if (!services?.isMapping) return root;
  const all = [...services.entries()];
  const keys = new Map(all.map(([key, at]) => [at.get('container_name')?.text(), key]));
  const resolved = all.map(([key, at]) => {
    const mode = at.get('network_mode');
    const name = /^container:(.+)/.exec(mode?.text() ?? '')?.[1];
    if (!mode || !name || !keys.has(name)) return [key, at] as const;
    return [
      key,
      at.with(new Map(at.entries()).set('network_mode', mode.part(`service:${keys.get(name)}`))),
    ] as const;
  });
  return root.with(new Map(root.entries()).set('services', services.with(new Map(resolved))));
}

/** A service's `depends_on`, with the dependencies that other keys imply. */
export function dependenciesOf(service: Value): ReadonlyMap<string, Value> {
  const all = new Map<string, Value>();
  const imply = (at: Value, name: string | undefined, restart: string) => {
    const fields = { condition: 'service_started', required: 'true', restart };
    if (name !== undefined) all.set(name, at.withFields(fields));
  };
  for (const link of service.get('links')?.items() ?? [])
    imply(link, link.text()?.split(':')[0], 'true');
  for (const item of service.get('volumes_from')?.items() ?? []) {
    const [name] = item.text()?.split(':') ?? [];
    if (name !== 'container') imply(item, name, 'false');
  }
  const mode = service.get('network_mode');
  if (mode) imply(mode, /^service:(.*)/.exec(mode.text() ?? '')?.[1], 'true');
  return new Map([...all, ...(service.get('depends_on')?.entries() ?? [])]);
}

/** Returns the services to deploy in dependency order, otherwise keeping the order of the file. */
function selectServices(
  root: Value,
  names: readonly string[],
  profiles: readonly string[],
): ReadonlyMap<string, Value> {
  const defined = root.get('services')?.entries() ?? new Map<string, Value>();
  const profilesOf = (name: string) => defined.get(name)?.get('profiles')?.texts() ?? [];
  const active = new Set([...profiles.map((one) => one.trim()), ...names.flatMap(profilesOf)]);
  const isEnabled = (name: string) =>
    profilesOf(name).length === 0 ||
    active.has('*') ||
    profilesOf(name).some((one) => active.has(one));
  const selected = new Map<string, Value>();
  const add = (name: string, at: Value, path: readonly string[]) => {
    const service = defined.get(name);
    if (service === undefined) return at.problem(`the service "${name}" is not defined`);
    if (path.includes(name))
      return at.problem(`circular dependency: ${[...path, name].join(' → ')}`);
    if (path.length > 100) return at.problem('the chain of dependencies is too long');
    if (selected.has(name)) return undefined;
    for (const [other, need] of dependenciesOf(service)) {
      if (isEnabled(other)) add(other, need, [...path, name]);
      else if (need.get('required')?.boolean() !== false) {
        need.problem(`the service "${other}" is disabled: add --profile ${profilesOf(other)[0]}`);
      }
    }
    selected.set(name, service);
    return undefined;
  };
  for (const name of names.length > 0 ? names : [...defined.keys()].filter(isEnabled))
    add(name, root, []);
  return selected;
}
