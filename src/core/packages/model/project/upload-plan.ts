/**
 * Turns a list of packages and dependency files into the fields of a spec and the files to upload. The CLI
 * calls it directly, and other clients through `POST /packages/plan`.
 */

import { packageFilesPath, splitPackageNames } from '../../../../domain/tasks/packages.ts';
import { textOfPath } from '../../../../lib/byte-names.ts';
import { normalised, ownIndexesOf } from '../requirements.ts';
import { type Caller, CallerMachine, type LocalFiles } from './caller.ts';
import { type CallerIndexes, callerIndexes } from './caller-indexes.ts';
import { DependencyFiles, fileUrl, generatedDirectory } from './dependency-files.ts';
import { pythonVersion } from './python-version.ts';

export interface PackageRequest {
  readonly caller: Caller;
  /** As in the spec. */
  readonly names: readonly string[];
  /** The absolute paths of dependency files. */
  readonly paths: readonly string[];
  /** The names of the task's variables and secrets. */
  readonly given: readonly string[];
  /** The local directory that becomes the task's working directory. */
  readonly sync_root?: string | undefined;
  /** Whether the task receives the modules of editable projects in another way. */
  readonly sends_modules?: boolean;
}

/** A local file or directory. `path` is relative to the input directory `.muster-packages`. */
interface Upload {
  readonly local: string;
  readonly path: string;
}

export interface UploadPlan {
  /** The spec's `packages.files`. */
  readonly files: readonly string[];
  readonly python?: string;
  readonly env: Readonly<Record<string, string>>;
  /** These replace the files of the same path in a project. */
  readonly contents: readonly { readonly path: string; readonly content: Uint8Array }[];
  /** The client must check these before it uploads them. */
  readonly archives: readonly Upload[];
  readonly projects: readonly Upload[];
}

/** @throws INVALID_ARGUMENT, INVALID_CONFIG, NOT_FOUND, and the errors of `files` */
export function planUpload(request: PackageRequest, files: LocalFiles): UploadPlan {
  const { caller, given } = request;
  const machine = new CallerMachine(caller, files);
  const { dirname } = machine.paths;
  const collected = new DependencyFiles(machine, {
    syncRoot: request.sync_root,
    sendsModules: request.sends_modules ?? false,
  });
  for (const path of request.paths) collected.addFile(path);

  const { pip } = splitPackageNames(request.names);
  const directories = [...new Set([...request.paths.slice(0, 1).map(dirname), caller.directory])];
  const words = [...pip, ...collected.lines].join(' ').match(/[\w.-]+/g);
  const names = new Set(words?.map(normalised));
  const own = ownIndexesOf(collected.lines);
  const indexes =
    pip.length > 0 || collected.usesIndex
      ? callerIndexes(machine, { directories, own, names, given })
      : undefined;
  const takesAll =
    request.paths.some((path) => path.endsWith('.toml')) || collected.wheels.size > 0;
  const wheelhouses = indexes ? addWheelhouses(machine, collected, indexes, names, takesAll) : [];
  const python = pythonVersion(machine, directories, [...collected.requiredPython]);
  if (collected.problem) throw collected.problem;

  const parents = [...collected.texts.keys(), ...collected.archives].map((path) => dirname(path));
  // The files keep their layout below this directory, so that relative paths between them stay valid.
  const all = [...new Set([...parents, ...collected.projects])];
  const root =
    machine
      .ancestorsOf(all[0] ?? caller.directory)
      .find((it) => all.every((path) => machine.isInside(path, it))) ?? caller.directory;
  const pathOf = (local: string) => textOfPath(machine.relative(root, local));
  const onNode = (local: string) =>
    [packageFilesPath, machine.relative(root, local)].filter(Boolean).join('/');
  const uploadOf = (local: string) => ({ local, path: pathOf(local) });

  const addedText = collected.addedLines.map((line) => `${line(onNode)}\n`).join('');
  const added = addedText === '' ? [] : [`${generatedDirectory}/requirements.txt`];
  const links = [...wheelhouses.map(onNode).map(fileUrl), indexes?.variables['UV_FIND_LINKS']]
    .filter(Boolean)
    .join(',');
  const projects = [...collected.projects];
  return {
    files: [...new Set(collected.entryPoints.map(pathOf)), ...added],
    ...(python !== undefined && { python }),
    env: { ...indexes?.variables, ...(links && { UV_FIND_LINKS: links }) },
    contents: [
      ...[...collected.texts].map(([local, text]) => ({
        path: pathOf(local),
        content: Buffer.from(text(onNode)),
      })),
      ...added.map((path) => ({ path, content: Buffer.from(addedText) })),
      ...[...collected.wheels].map(([name, content]) => ({
        path: `${generatedDirectory}/${name}`,
        content,
      })),
    ],
    archives: [...collected.archives].map(uploadOf),
    projects: projects
      .filter((it) => !projects.some((other) => other !== it && machine.isInside(it, other)))
      .map(uploadOf),
  };
}

/**
 * Adds the archives in the directories that the caller's pip or uv searches, and returns the directories.
 * @param takesAll Whether `names` may lack some of the requested packages.
 */
function addWheelhouses(
  machine: CallerMachine,
  collected: DependencyFiles,
  { wheelhouses, isOffline }: CallerIndexes,
  names: ReadonlySet<string>,
  takesAll: boolean,
): readonly string[] {
  const isNamed = (name: string) => takesAll || names.has(normalised(name));
  const isWanted = (file: string) => isOffline || isNamed(file.split(/-\d/)[0] ?? file);
  return wheelhouses
    .flatMap((directory) => [
      directory,
      // An index has a directory for each package.
      ...machine.files
        .list(directory)
        .filter((name) => !name.includes('.') && isNamed(name))
        .toSorted()
        .map((name) => machine.paths.join(directory, name)),
    ])
    .filter((directory) => collected.addArchives(directory, isWanted));
}
