/**
 * Builds the wheel of an editable installation (PEP 660) from a pyproject.toml. It has the project's
 * metadata, commands and plugins, but not its code, so an edit needs no new installation.
 */

import { crc32 } from 'node:zlib';
import { zipEnd, zipEntry, zipHeader } from '../../../../lib/zip.ts';
import type { Pyproject } from '../documents.ts';
import { musterClient, normalised } from '../requirements.ts';
import type { CallerMachine } from './caller.ts';

/** These backends only copy Python files. The default is setuptools. */
const pureBackend = /^(setuptools|hatchling|flit_core|poetry\.core|pdm\.backend|uv_build)\b/;
/** These plugins read the version from Git, whose history is not sent. */
const versionFromGit = /scm|vcs|versioneer|versioningit|dynamic.versioning|git.versioning/i;

export interface EditableWheel {
  readonly fileName: string;
  readonly content: Uint8Array;
}

export interface EditableProject {
  readonly directory: string;
  readonly manifest: Pyproject;
  /** The project's path in the working directory. Undefined if its modules arrive in another way. */
  readonly workPath: string | undefined;
  /** Present if a lock provides the dependencies. */
  readonly locked?: { readonly version?: string };
}

/** Returns undefined if only the project's build backend can produce the installation. */
export function editableWheel(
  machine: CallerMachine,
  { directory, manifest, workPath, locked }: EditableProject,
): EditableWheel | undefined {
  const { project = {}, 'build-system': build = {} } = manifest;
  const { name, dynamic = [], 'requires-python': python } = project;
  const needed = locked ? /scripts$|^entry-points$/ : /scripts$|^entry-points$|dependencies$/;
  if (name === undefined || dynamic.some((field) => needed.test(field))) return undefined;
  const usesGit =
    dynamic.includes('version') && (build.requires ?? []).some((it) => versionFromGit.test(it));
  const mayCompile =
    !pureBackend.test(build['build-backend'] ?? 'setuptools') ||
    manifest.tool?.setuptools?.['ext-modules'] !== undefined ||
    machine.files.kindOf(machine.paths.join(directory, 'setup.py')) !== undefined;
  const needsBackend = mayCompile || hasOwnLayout(machine, directory, manifest);
  if (needsBackend && !usesGit && workPath !== undefined) return undefined;
  const stem = normalised(name).replaceAll('-', '_');
  const version =
    project.version ??
    locked?.version ??
    (usesGit || workPath === undefined
      ? (installedVersion(machine, directory, stem) ?? '0+unknown')
      : undefined);
  if (version === undefined) return undefined;

  const metadata = [
    'Metadata-Version: 2.1',
    `Name: ${name}`,
    `Version: ${version}`,
    ...(python ? [`Requires-Python: ${python}`] : []),
    ...(locked ? [] : dependencyFields(project)),
  ];
  const groups = {
    ...project['entry-points'],
    console_scripts: project.scripts,
    gui_scripts: project['gui-scripts'],
  };
  const entryPoints = Object.entries(groups).flatMap(([group, entries]) =>
    entries ? [`[${group}]`, ...Object.entries(entries).map((it) => it.join(' = '))] : [],
  );
  const roots = sourceRoots(machine, directory, manifest, stem);
  const release = `${stem}-${version.replaceAll('-', '_')}`;
  const about = `${release}.dist-info`;
  const files = {
    ...(workPath !== undefined && {
      [`${stem}.pth`]: roots.map((root) => pathLine(`./${workPath}/${root}`)),
    }),
    [`${about}/METADATA`]: metadata,
    [`${about}/WHEEL`]: ['Wheel-Version: 1.0', 'Root-Is-Purelib: true', 'Tag: py3-none-any'],
    [`${about}/entry_points.txt`]: entryPoints,
  };
  const record = [...Object.keys(files), `${about}/RECORD`].map((path) => `${path},,`);
  const content = zipOf({ ...files, [`${about}/RECORD`]: record });
  return { fileName: `${release}-py3-none-any.whl`, content };
}

/** Without a sandbox, the working directory is not /work. It always contains the progress file. */
function pathLine(path: string): string {
  const work = `os.path.dirname(os.environ.get("MUSTER_PROGRESS", "/work/"))`;
  return `import os, sys; sys.path.append(os.path.normpath(os.path.join(${work}, ${JSON.stringify(path)})))`;
}

function dependencyFields(project: NonNullable<Pyproject['project']>): readonly string[] {
  const fields = (requirements: readonly string[], extra?: string) =>
    requirements
      .filter((requirement) => !musterClient.test(requirement))
      .map((requirement) => {
        const [head = '', marker] = requirement.replace(/\s+/g, ' ').split(/;(.*)/);
        const conditions = [marker && `(${marker.trim()})`, extra && `extra == "${extra}"`];
        const condition = conditions.filter(Boolean).join(' and ');
        return `Requires-Dist: ${head}${condition && ` ; ${condition}`}`;
      });
  const extras = Object.entries(project['optional-dependencies'] ?? {}).flatMap(([extra, all]) => [
    `Provides-Extra: ${normalised(extra)}`,
    ...fields(all, normalised(extra)),
  ]);
  return [...fields(project.dependencies ?? []), ...extras];
}

/** Whether the project maps its packages to directories in a way that `sourceRoots` does not follow. */
function hasOwnLayout(
  machine: CallerMachine,
  directory: string,
  { tool = {} }: Pyproject,
): boolean {
  const { build: hatch } = tool.hatch ?? {};
  const config = machine.text(machine.paths.join(directory, 'setup.cfg'), 'settings') ?? '';
  return (
    Object.keys(tool.setuptools?.['package-dir'] ?? {}).some((name) => name !== '') ||
    /^\s*package_dir\b/m.test(config) ||
    hatch?.packages !== undefined ||
    [hatch, hatch?.targets?.wheel].some(
      (it) => (it?.sources ?? it?.['dev-mode-dirs'] ?? it?.['force-include']) !== undefined,
    )
  );
}

/** Returns the relative directories that contain the project's importable packages. */
function sourceRoots(
  machine: CallerMachine,
  directory: string,
  { tool = {} }: Pyproject,
  stem: string,
): readonly string[] {
  const { setuptools = {}, hatch, pdm, poetry, uv } = tool;
  const declared = [
    setuptools['package-dir']?.[''],
    ...((!Array.isArray(setuptools.packages) && setuptools.packages?.find?.where) || []),
    ...(hatch?.build?.targets?.wheel?.packages ?? []).map((it) => it.replace(/[^/]+\/?$/, '')),
    ...(poetry?.packages ?? []).map(({ from = '' }) => from),
    pdm?.build?.['package-dir'],
    uv?.['build-backend']?.['module-root'],
  ].filter((root) => root !== undefined);
  if (declared.length > 0) return [...new Set(declared)];
  const has = (name: string) => machine.isDirectory(machine.paths.join(directory, name));
  const hasSources = has('src');
  const isFlat = has(stem);
  return [...(hasSources ? ['src'] : []), ...(isFlat || !hasSources ? [''] : [])];
}

/** Returns the version that the project has in the caller's environment. */
function installedVersion(machine: CallerMachine, directory: string, stem: string) {
  const { files, paths, caller } = machine;
  return [paths.join(directory, '.venv'), ...(caller.prefix ? [caller.prefix] : [])]
    .flatMap((prefix) => [
      paths.join(prefix, 'Lib'),
      ...files
        .list(paths.join(prefix, 'lib'))
        .filter((name) => name.startsWith('python'))
        .map((name) => paths.join(prefix, 'lib', name)),
    ])
    .flatMap((library) => files.list(paths.join(library, 'site-packages')))
    .map((name) => /^([^-]+)-([\w.!+]+)\.dist-info$/.exec(name))
    .find((match) => normalised(match?.[1] ?? '') === normalised(stem))?.[2];
}

/** A fixed time keeps the wheel's hash, and with it the environment. */
const changedAt = Date.UTC(2000, 0, 2);

function zipOf(files: Readonly<Record<string, readonly string[]>>): Uint8Array {
  const parts: Uint8Array[] = [];
  const entries: Uint8Array[] = [];
  let offset = 0;
  for (const [name, lines] of Object.entries(files)) {
    const content = Buffer.from(lines.map((line) => `${line}\n`).join(''));
    const file = {
      name,
      sizeBytes: content.length,
      checksum: crc32(content),
      mode: 0o644,
      changedAt,
    };
    const header = zipHeader(file);
    entries.push(zipEntry(file, offset));
    parts.push(header, content);
    offset += header.length + content.length;
  }
  const directory = Buffer.concat(entries);
  const end = zipEnd({ count: entries.length, offset, sizeBytes: directory.length });
  return Buffer.concat([...parts, directory, end]);
}
