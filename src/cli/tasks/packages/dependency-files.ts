/** Collects a project's dependency files, and the local files that they name. All paths are absolute. */

import { existsSync, lstatSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join, relative, resolve, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { fileError } from '../../../client/errors.ts';
import { type ScannedDirectory, scanDirectory } from '../../../client/sync/scan.ts';
import { packageFileKind, packageFilesPath } from '../../../domain/tasks/packages.ts';
import { archiveName, checkArchive, checkIncludedFile, checkProject } from './sendable-files.ts';

/** `pip freeze` lists Muster's Python client, which no index has. */
const client = /(^|[/=])muster[-_]client(?![\w.-])|(^|\/)muster_client-[^/]*\.whl/i;
/** A requirement that may refer to a path: its option or package name, the path, and the remainder. */
const reference =
  /^(?<head>(?<option>-[rcef]|--[a-z-]+)[\s=]*|[\w.-]+\s*(?:\[[^\]]*\])?\s*@\s*|)(?<path>"[^"]+"|'[^']+'|[^\s;[]+)(?<tail>.*)$/;
/** The options whose value can be a path, unlike that of `--no-binary`. */
const pathOption = /^(-[rcef]|--(requirement|constraint|editable|find-links|(extra-)?index-url))$/;
/** An item of a YAML list: its indentation, its quotation mark and its text. */
const listItem = /^([ \t]*- +)(["']?)(.+?)\2[ \t]*(?: #.*)?\r?$/gm;

const normalised = (name: string) => name.toLowerCase().replace(/[-_.]+/g, '-');
const slashed = (path: string) => path.replaceAll(sep, '/');
const isDirectory = (path: string) => statSync(path, { throwIfNoEntry: false })?.isDirectory();

export class DependencyFiles {
  /** The files that the installers are given. */
  readonly entryPoints: string[] = [];
  /** The content of dependency files, with relative instead of absolute paths. */
  readonly texts = new Map<string, string>();
  readonly archives = new Set<string>();
  /** Whether a package comes from a Python index that the files need not name. */
  usesIndex = false;
  readonly #projects = new Set<string>();
  /** The editable projects whose code comes with the task. */
  readonly #synced = new Set<string>();
  readonly #wheelhouses: string[] = [];
  readonly #base: string;
  readonly #syncRoot: string | undefined;
  /** The file that `addFile` is adding. */
  #named = '';

  /**
   * @param base The directory in which the installer runs.
   * @param syncRoot The directory that `--sync` sends, if any.
   */
  constructor(base: string, syncRoot: string | undefined) {
    this.#base = base;
    this.#syncRoot = syncRoot;
  }

  /** @throws NOT_FOUND, PERMISSION_DENIED, or INVALID_ARGUMENT for a file that must not be sent */
  addFile(path: string): void {
    this.#named = path;
    this.entryPoints.push(path);
    const kind = packageFileKind(path);
    if (kind === 'lock') return this.#addLock(path);
    if (kind === 'conda') return this.#addEnvironment(path);
    this.usesIndex = true;
    if (path.endsWith('.toml')) this.texts.set(path, this.#read(path));
    else this.#addRequirements(path);
  }

  /**
   * Adds a directory of archives that the caller's pip or uv searches.
   * @param requirements With these, only the archives that they or the files name are added.
   */
  addWheelhouse(directory: string, requirements: readonly string[] | undefined): void {
    const text = [...(requirements ?? []), ...this.texts.values()].join('\n');
    const named = new Set(text.match(/[\w.-]+/g)?.map(normalised));
    const isWanted = (file: string) =>
      !requirements || named.has(normalised(file.split(/-\d/)[0] ?? file));
    // An index has a directory for each package.
    const names = isDirectory(directory) ? readdirSync(directory) : [];
    for (const name of ['', ...names.filter((it) => named.has(normalised(it)))])
      if (this.#addArchives(join(directory, name), isWanted))
        this.#wheelhouses.push(join(directory, name));
  }

  /** The directories that contain everything that has been added. */
  get directories(): readonly string[] {
    return [
      ...[...this.texts.keys(), ...this.archives].map((path) => dirname(path)),
      ...this.#projects,
    ];
  }

  /**
   * Returns the variables through which the installer finds the wheelhouses, and Python the synced projects.
   * @param links The URLs that the installer searches besides.
   */
  variables(
    inputPathOf: (local: string) => string,
    links: string | undefined,
  ): Record<string, string> {
    const wheelhouses = this.#wheelhouses.map((it) => `${packageFilesPath}/${inputPathOf(it)}`);
    const sources = [...this.#synced]
      .map((project) => (isDirectory(join(project, 'src')) ? join(project, 'src') : project))
      .map((path) => slashed(join('/work', relative(this.#syncRoot ?? path, path))));
    return {
      ...(wheelhouses.length > 0 && { UV_FIND_LINKS: wheelhouses.concat(links ?? []).join(',') }),
      ...(sources.length > 0 && { PYTHONPATH: sources.join(':') }),
    };
  }

  /** Lists the source directories of local packages, as `--sync` would, without what is sent separately. */
  scanProjects(): readonly { readonly local: string; readonly scanned: ScannedDirectory }[] {
    const all = [...this.#projects];
    const outermost = all.filter((it) => !all.some((other) => it.startsWith(other + sep)));
    return outermost.map((local) => {
      const scanned = scanDirectory(local);
      const entries = scanned.entries.filter(({ path }) => {
        const name = Buffer.from(path, 'latin1').toString();
        const file = join(local, name);
        return !(
          this.texts.has(file) ||
          this.archives.has(file) ||
          scanned.likelySecrets.includes(name)
        );
      });
      return { local, scanned: { ...scanned, entries } };
    });
  }

  #addRequirements(path: string): void {
    if (this.texts.has(path)) return;
    this.texts.set(path, '');
    const lines = this.#read(path)
      .replace(/\\\r?\n/g, ' ')
      .split(/\r?\n/);
    this.texts.set(path, lines.map((line) => this.#requirement(line, dirname(path))).join('\n'));
  }

  #addIncluded(path: string): void {
    checkIncludedFile(path, this.#named);
    this.#addRequirements(path);
  }

  #addEnvironment(path: string): void {
    const text = this.#read(path);
    const pipAt = text.search(/^\s*- +pip:/m);
    this.usesIndex ||= pipAt >= 0;
    const rewrite = (item: string, indent: string, quote: string, line: string, at: number) => {
      const changed = pipAt < 0 || at <= pipAt ? line : this.#requirement(line, dirname(path));
      // Removing an item could leave its list empty.
      return changed === line ? item : `${indent}${quote}${changed || 'pip'}${quote}`;
    };
    this.texts.set(path, text.replace(listItem, rewrite));
  }

  #addLock(path: string): void {
    const lock = this.#read(path);
    const directory = dirname(path);
    this.texts.set(path, lock);
    for (const file of ['pyproject.toml', 'uv.toml'].map((name) => join(directory, name)))
      if (existsSync(file)) this.texts.set(file, this.#read(file));
    const sources = lock.matchAll(
      /^name = "(.+)"\r?\n(?:version = .*\r?\n)?source = \{ (\w+) = "([^"]+)"/gm,
    );
    for (const [, name, kind, text = ''] of sources) {
      const local = localPath(text, directory);
      if (local === undefined || kind === 'virtual' || name === 'muster-client') continue;
      if (kind === 'registry') this.#addArchives(local, (file) => lock.includes(file));
      else if (kind !== 'editable') this.#addPackage(local);
      else if (this.#isSynced(local)) this.#synced.add(local);
    }
  }

  /** Returns the line as the node needs it. @param directory The directory of the line's file. */
  #requirement(written: string, directory: string): string {
    const line = written.replace(/(^|\s)#.*/, '').trim();
    if (client.test(line)) return '';
    const { head = '', option = '', path = '', tail = '' } = reference.exec(line)?.groups ?? {};
    const text = path.replace(/^["']|["']$/g, '');
    const isNested = /^(-[rc]|--requirement|--constraint)$/.test(option);
    const isLinks = /^(-f|--find-links)$/.test(option);
    // As with pip, a bare name is a package even if a directory has the same name.
    const isPath =
      option === ''
        ? head !== '' || /^\.|[/\\]/.test(text) || archiveName.test(text)
        : pathOption.test(option);
    const from = isNested || isLinks ? directory : this.#base;
    const local = isPath ? localPath(text, from) : undefined;
    if (local === undefined) return line;
    if (isNested) this.#addIncluded(local);
    else if (isLinks) this.#addArchives(local, () => true);
    else if (/^(-e|--editable)$/.test(option) && tail === '' && this.#addManifest(local)) return '';
    else this.#addPackage(local);
    return `${head}./${slashed(relative(from, local))}${tail}`;
  }

  /** Installs only the dependencies of a synced project, so that an edit needs no new installation. */
  #addManifest(project: string): boolean {
    const path = join(project, 'pyproject.toml');
    const manifest = this.#isSynced(project) && existsSync(path) ? this.#read(path) : '';
    if (!/^dependencies\s*=\s*\[/m.test(manifest)) return false;
    this.#synced.add(project);
    this.texts.set(path, manifest);
    this.entryPoints.push(path);
    return true;
  }

  #isSynced(path: string): boolean {
    return this.#syncRoot !== undefined && `${path}${sep}`.startsWith(this.#syncRoot + sep);
  }

  #addPackage(path: string): void {
    if (!isDirectory(path)) return this.#addArchive(path);
    checkProject(path);
    this.#projects.add(path);
  }

  #addArchive(path: string): void {
    checkArchive(path);
    this.archives.add(path);
  }

  #read(path: string): string {
    if (existsSync(path) && lstatSync(path).isSymbolicLink()) checkIncludedFile(path, this.#named);
    return readText(path);
  }

  /** Returns whether it has added any. */
  #addArchives(directory: string, isWanted: (name: string) => boolean): boolean {
    const names = isDirectory(directory) ? readdirSync(directory) : [];
    const wanted = names.filter(
      (name) => archiveName.test(name) && !client.test(name) && isWanted(name),
    );
    for (const name of wanted) this.#addArchive(join(directory, name));
    return wanted.length > 0;
  }
}

/** Returns the existing file or directory that a path or a `file:` URL refers to. */
export function localPath(text: string, base: string): string | undefined {
  const isFileUrl = text.startsWith('file:///');
  if (text.includes('://') && !isFileUrl) return undefined;
  const path = isFileUrl ? resolve(fileURLToPath(text)) : resolve(base, text.replace(/^file:/, ''));
  return existsSync(path) ? path : undefined;
}

function readText(path: string): string {
  try {
    const bytes = readFileSync(path);
    // PowerShell redirects the output of `pip freeze` as UTF-16.
    return new TextDecoder(bytes[0] === 0xff && bytes[1] === 0xfe ? 'utf-16' : 'utf-8').decode(
      bytes,
    );
  } catch (error) {
    throw fileError(error, path);
  }
}
