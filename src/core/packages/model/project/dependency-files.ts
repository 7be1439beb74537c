/** Collects a project's dependency files, and the local files that they name. All paths are absolute. */

import { parse as parseToml, stringify as stringifyToml } from 'smol-toml';
import { packageFileKind, packageFilesPath } from '../../../../domain/tasks/packages.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { packageLimits } from '../../limits.ts';
import {
  type Pyproject,
  parseEnvironment,
  parsePyproject,
  parseUvLock,
  parseUvSettings,
} from '../documents.ts';
import {
  archiveName,
  includeOption,
  musterClient,
  normalised,
  referenceOf,
  requirementLines,
} from '../requirements.ts';
import type { CallerMachine, ReadPurpose } from './caller.ts';
import { type EditableProject, editableWheel } from './editable-wheel.ts';
import { workspaceOf } from './workspace.ts';

/** Text whose paths depend on where the node gets the local files, which is known only at the end. */
export type Template = (onNode: (local: string) => string) => string;

/** The directory of the files that Muster adds, relative to `packageFilesPath`. */
export const generatedDirectory = '.muster-editable';
/** The options whose value can be a path, unlike that of `--no-binary`. */
const pathOption = /^(-[rcefi]|--(requirement|constraint|editable|find-links|(extra-)?index-url))$/;
/** The header of `conda list --export`, or one of its lines, such as `numpy=1.26.4=py311h7125741_0`. */
const condaExport =
  /^(@EXPLICIT|# This file may be used to create an environment using:|[\w.-]+=\w[\w.!+]*=\w[\w.]*\s*$)/m;

export const fileUrl = (path: string) =>
  `file://${path.split('/').map(encodeURIComponent).join('/')}`;

interface Options {
  /** The directory that the task gets as its working directory, if any. */
  readonly syncRoot: string | undefined;
  /** Whether the code of editable projects reaches the task in any case, as that of Python functions does. */
  readonly sendsModules: boolean;
}

/** Its methods throw INVALID_ARGUMENT, NOT_FOUND, and the errors of `LocalFiles`. */
export class DependencyFiles {
  /** The files that the installers are given. */
  readonly entryPoints: string[] = [];
  readonly texts = new Map<string, Template>();
  readonly archives = new Set<string>();
  /** The source directories of local packages. */
  readonly projects = new Set<string>();
  /** By file name. */
  readonly wheels = new Map<string, Uint8Array>();
  /** The lines of all requirements, as they were written. */
  readonly lines: string[] = [];
  /** Requirements that no file has, for the editable projects of a lock or a pyproject.toml. */
  readonly addedLines: Template[] = [];
  readonly requiredPython = new Set<string>();
  /** Whether a package comes from a Python index that the files need not name. */
  usesIndex = false;
  /** The first line that names an absent path. It is not thrown, so that one pass visits every path. */
  problem: MusterError | undefined;
  readonly #machine: CallerMachine;
  readonly #options: Options;
  #textLength = 0;

  constructor(machine: CallerMachine, options: Options) {
    this.#machine = machine;
    this.#options = options;
  }

  addFile(path: string): void {
    const { paths } = this.#machine;
    this.entryPoints.push(path);
    const kind = packageFileKind(paths.basename(path));
    if (kind === 'lock') return this.#addLock(path);
    if (kind === 'conda') return this.#addEnvironment(path);
    this.usesIndex = true;
    if (path.endsWith('.toml')) this.#addPyproject(path);
    else
      this.#addRequirements(path, 'named', [this.#machine.caller.directory, paths.dirname(path)]);
  }

  /** Adds the archives of a directory. Returns whether it has any. */
  addArchives(directory: string, isWanted: (name: string) => boolean = () => true): boolean {
    const wanted = this.#machine.files
      .list(directory)
      .filter((name) => archiveName.test(name) && !musterClient.test(name) && isWanted(name));
    for (const name of wanted.toSorted())
      this.archives.add(this.#machine.paths.join(directory, name));
    return wanted.length > 0;
  }

  /** uv fails if a directory of packages does not exist. */
  #addLinks(directory: string, isWanted?: (name: string) => boolean): void {
    if (!this.#machine.isDirectory(directory)) return;
    if (!this.addArchives(directory, isWanted))
      this.texts.set(this.#machine.paths.join(directory, '.keep'), () => '');
  }

  /** @param bases The directories in which a local package is looked for. pip uses the first. */
  #addRequirements(path: string, purpose: ReadPurpose, bases: readonly string[]): void {
    if (this.texts.has(path)) return;
    this.texts.set(path, () => '');
    const text = this.#read(path, purpose);
    if (condaExport.test(text)) {
      throw invalid(
        `${path} lists the conda packages of one machine, and is not a file for pip`,
        'write a portable file: conda env export --from-history > environment.yml',
      );
    }
    const lines = requirementLines(text).flatMap((line) => this.#requirement(line, path, bases));
    this.texts.set(path, (onNode) => lines.map((line) => `${line(onNode)}\n`).join(''));
  }

  #addEnvironment(path: string): void {
    const environment = parseEnvironment(this.#read(path, 'named'), path);
    const bases = [this.#machine.paths.dirname(path)];
    const entries = (environment.dependencies ?? []).map((entry) =>
      typeof entry === 'string'
        ? entry
        : requirementLines(entry.pip?.join('\n') ?? '').flatMap((line) =>
            this.#requirement(line, path, bases),
          ),
    );
    this.usesIndex ||= entries.some((entry) => typeof entry !== 'string');
    const { channels, variables } = environment;
    this.texts.set(path, (onNode) => {
      const dependencies = entries.map((entry) =>
        typeof entry === 'string' ? entry : { pip: entry.map((line) => line(onNode)) },
      );
      // JSON is a subset of YAML.
      return JSON.stringify({ channels, dependencies, variables });
    });
  }

  #addPyproject(path: string): void {
    const directory = this.#machine.paths.dirname(path);
    const manifest = this.#addManifest(path);
    const { project, 'build-system': build } = manifest;
    const isStatic = project !== undefined && !project.dynamic?.includes('dependencies');
    const hasSetup = this.#machine.find('setup.py', directory) !== undefined;
    if (!project && !build && !hasSetup)
      throw invalid(`${path} declares no project`, 'name the file that lists the dependencies');
    if (!isStatic) this.#addPackage(directory);
    const isPackage = hasSetup || (build ?? project?.scripts) !== undefined;
    if (isPackage && this.#workPathOf(directory) !== undefined)
      this.addedLines.push(...this.#editable(directory, ''));
  }

  /** Adds a pyproject.toml that uv reads, and the local packages that it names. */
  #addManifest(path: string): Pyproject {
    const text = this.#read(path, 'named');
    const manifest = parsePyproject(text, path);
    const sources = Object.values(manifest.tool?.uv?.sources ?? {}).flat();
    const directory = this.#machine.paths.dirname(path);
    const locals = sources.flatMap(
      (it) => (it.path && this.#machine.find(it.path, directory)) || [],
    );
    for (const local of locals) this.#addPackage(local);
    for (const link of manifest.tool?.uv?.['find-links'] ?? []) {
      const local = this.#machine.find(link, directory);
      if (local !== undefined) this.#addLinks(local, () => false);
    }
    this.#addToml(path, text, locals);
    this.#requirePython(manifest.project?.['requires-python']);
    this.#addWorkspace(directory);
    return manifest;
  }

  /** uv resolves a workspace itself, from its root and the members that are sources. */
  #addWorkspace(directory: string): void {
    const workspace = workspaceOf(this.#machine, directory);
    if (workspace === undefined) return;
    for (const source of workspace.sources) this.#addPackage(source);
    for (const project of [workspace.root, ...workspace.sources]) {
      const path = this.#machine.paths.join(project, 'pyproject.toml');
      if (!this.texts.has(path)) this.#addManifest(path);
    }
  }

  #addLock(path: string): void {
    const { paths, files } = this.#machine;
    const text = this.#read(path, 'named');
    const lock = parseUvLock(text, path);
    const directory = paths.dirname(path);
    this.#requirePython(lock['requires-python']);
    const settings = ['pyproject.toml', 'uv.toml']
      .map((name) => paths.join(directory, name))
      .filter((file) => files.kindOf(file) !== undefined)
      .map((file) => ({ file, content: this.#read(file, 'named') }));
    const links = settings.flatMap(({ file, content }) => {
      const uv = file.endsWith('pyproject.toml')
        ? parsePyproject(content, file).tool?.uv
        : parseUvSettings(content, file);
      return uv?.['find-links'] ?? [];
    });
    const packages = (lock.package ?? []).filter(({ name }) => name !== 'muster-client');
    const find = (it: string | undefined) => (it && this.#machine.find(it, directory)) || [];
    const registries = [...links, ...packages.map(({ source }) => source?.registry)].flatMap(find);
    const locals = packages.flatMap(({ source }) => find(source?.path ?? source?.directory));
    for (const local of new Set(registries)) this.#addLinks(local, (file) => text.includes(file));
    for (const local of locals) this.#addPackage(local);
    for (const { file, content } of [{ file: path, content: text }, ...settings])
      this.#addToml(file, content, [...registries, ...locals]);
    for (const { source, version } of packages) {
      const [project] = [find(source?.editable)].flat();
      if (project === undefined) continue;
      this.addedLines.push(
        ...this.#editable(project, '', version === undefined ? {} : { version }),
      );
    }
  }

  /** @param locals The absolute paths of these become those on the node. */
  #addToml(path: string, text: string, locals: readonly string[]): void {
    const absolute = [...new Set(locals)].filter((local) => text.includes(local));
    this.texts.set(path, (onNode) => {
      if (absolute.length === 0) return text;
      const moved = (value: unknown): unknown => {
        if (Array.isArray(value)) return value.map(moved);
        if (typeof value === 'object' && value !== null && !(value instanceof Date))
          return Object.fromEntries(Object.entries(value).map(([key, it]) => [key, moved(it)]));
        if (typeof value !== 'string') return value;
        const local = absolute.find((it) => `${value}/`.startsWith(`${it}/`));
        return local === undefined ? value : onNode(local) + value.slice(local.length);
      };
      return stringifyToml(moved(parseToml(text)));
    });
  }

  /** Returns the line as the node needs it, or nothing. */
  #requirement(line: string, file: string, bases: readonly string[]): readonly Template[] {
    if (musterClient.test(line)) return [];
    if (this.lines.push(line) > packageLimits.requirementsMax)
      throw invalid(`${file} exceeds the limit of ${packageLimits.requirementsMax} requirements`);
    const { head, option, target, tail } = referenceOf(line);
    const isIncluded = includeOption.test(option);
    const isLinks = /^(-f|--find-links)$/.test(option);
    // As with pip, a bare name is a package even if a directory has the same name.
    const isPath =
      option === ''
        ? head !== '' || /^\.|[/\\]/.test(target) || archiveName.test(target)
        : pathOption.test(option);
    if (!isPath || target.includes('${')) return [() => line];
    const machine = this.#machine;
    const directory = machine.paths.dirname(file);
    const candidates = (isIncluded ? [directory] : isLinks ? [directory, ...bases] : bases).flatMap(
      (base) => machine.find(target, base) ?? [],
    );
    const local = candidates.find((it) => !isLinks && this.#isProject(it)) ?? candidates[0];
    if (local === undefined) {
      // pip ignores an absent directory of links, and a line whose marker excludes the machine.
      if (machine.pathOf(target, directory) === undefined || tail.includes(';'))
        return [() => line];
      if (!isLinks) this.problem ??= absentPath(file, line, target);
      return [];
    }
    if (isIncluded) {
      this.#addRequirements(local, 'included', bases);
      return [(onNode) => `${head}${quoted(onNode(local))}${tail}`];
    }
    if (/^(-e|--editable)$/.test(option)) return this.#editable(local, tail);
    if (isLinks) this.#addLinks(local);
    else this.#addPackage(local);
    return [(onNode) => `${head}${fileUrl(onNode(local))}${tail}`];
  }

  /** Returns the requirement for an editable project. If possible, its code comes with the task instead. */
  #editable(
    directory: string,
    tail: string,
    locked?: EditableProject['locked'],
  ): readonly Template[] {
    const path = this.#machine.paths.join(directory, 'pyproject.toml');
    const text = this.#machine.text(path, 'named');
    const manifest = text === undefined ? {} : parsePyproject(text, path);
    if (manifest.project?.name === 'muster-client') return [];
    const workPath = this.#workPathOf(directory);
    const hasCode = workPath !== undefined || this.#options.sendsModules;
    if (locked && !hasCode) return [];
    this.#requirePython(manifest.project?.['requires-python']);
    const project = { directory, manifest, workPath, ...(locked && { locked }) };
    const workspace = locked ? undefined : workspaceOf(this.#machine, directory);
    // uv would reject a second origin of a member that it installs as a source.
    const isImitated = hasCode && !workspace?.sources.includes(directory);
    const wheel = isImitated ? editableWheel(this.#machine, project) : undefined;
    if (wheel === undefined) {
      this.usesIndex = true;
      this.#addPackage(directory);
      if (text !== undefined && !this.texts.has(path)) this.#addManifest(path);
      return [(onNode) => `-e ${fileUrl(onNode(directory))}${tail}`];
    }
    // Only uv understands the sources of the dependencies.
    if (!locked && (manifest.tool?.uv?.sources ?? workspace) && !this.entryPoints.includes(path)) {
      this.#addManifest(path);
      this.entryPoints.push(path);
    }
    this.wheels.set(wheel.fileName, wheel.content);
    const url = fileUrl(`${packageFilesPath}/${generatedDirectory}/${wheel.fileName}`);
    const [, extras = '', rest = ''] = /^(\[[^\]]*\])?(.*)$/.exec(tail) ?? [];
    return [() => `${normalised(manifest.project?.name ?? '')}${extras} @ ${url} ${rest}`.trim()];
  }

  #workPathOf(directory: string): string | undefined {
    const { syncRoot } = this.#options;
    if (syncRoot === undefined || !this.#machine.isInside(directory, syncRoot)) return undefined;
    return this.#machine.relative(syncRoot, directory) || '.';
  }

  #isProject(path: string): boolean {
    const markers = ['pyproject.toml', 'setup.py'].map((name) => this.#machine.find(name, path));
    return !this.#machine.isDirectory(path) || markers.some(Boolean);
  }

  #addPackage(path: string): void {
    (this.#machine.isDirectory(path) ? this.projects : this.archives).add(path);
  }

  #requirePython(specifier: string | undefined): void {
    if (specifier !== undefined) this.requiredPython.add(specifier.slice(0, 200));
  }

  #read(path: string, purpose: ReadPurpose): string {
    const text = this.#machine.text(path, purpose);
    if (text === undefined) throw new MusterError('NOT_FOUND', `${path} does not exist`);
    this.#textLength += text.length;
    const { dependencyFilesMax: countMax, dependencyFilesBytesMax: lengthMax } = packageLimits;
    if (this.texts.size <= countMax && this.#textLength <= lengthMax) return text;
    throw invalid(
      `with ${path}, the dependency files exceed the limit of ${countMax} files or ${lengthMax >> 20} MiB`,
    );
  }
}

/** uv reads the rest of the line as the path of an included file, unless the path is in quotes. */
const quoted = (path: string) => (/[\s#]/.test(path) ? `"${path}"` : path);

function absentPath(file: string, line: string, target: string): MusterError {
  const isExported = /^(file:\/\/|\/|[A-Za-z]:[\\/])/.test(target);
  return new MusterError('INVALID_ARGUMENT', `${file} names a path that does not exist`, {
    details: line.slice(0, 500),
    suggestion: isExported
      ? 'the file was exported for another machine, as by pip freeze in conda; write a portable one: pip list --format=freeze > requirements.txt'
      : 'correct the path, or run the command in the directory in which pip installs the file',
  });
}

function invalid(message: string, suggestion?: string): MusterError {
  return new MusterError('INVALID_ARGUMENT', message, { suggestion });
}
