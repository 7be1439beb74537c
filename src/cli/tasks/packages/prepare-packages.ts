/** Turns the flag `--packages` into fields of a spec, and uploads the files that the installation needs. */

import { hash } from 'node:crypto';
import { existsSync, statSync } from 'node:fs';
import { dirname, relative, resolve, sep } from 'node:path';
import { Readable } from 'node:stream';
import { uploadBlob } from '../../../client/files.ts';
import {
  packageFileKind,
  packageInputsDirectory,
  parsePackageList,
  splitPackageNames,
} from '../../../domain/tasks/packages.ts';
import type { InputDirectory, TaskSpec, TreeEntry } from '../../../domain/tasks/spec.ts';
import { textOfPath } from '../../../lib/byte-names.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { Cli } from '../../cli.ts';
import { sendInputs, uploadDirectory } from '../inputs.ts';
import type { RunOptions } from '../spec.ts';
import { DependencyFiles } from './dependency-files.ts';
import { indexSettings, pythonVersion } from './python-settings.ts';

/** Returns the spec with its packages. The variables that it already has take precedence. */
export async function withPackages(
  cli: Cli,
  spec: TaskSpec,
  { packages: flags = [] }: Pick<RunOptions, 'packages'>,
): Promise<TaskSpec> {
  const words = flags.flatMap(parsePackageList);
  const isSupportedFile = (word: string) =>
    !/^(pip|conda):/.test(word) && packageFileKind(word) !== undefined;
  const names = words.filter((word) => !isSupportedFile(word));
  const paths = words.filter(isSupportedFile).map((path) => resolve(path));
  // The files and settings of a remote caller are not on this machine.
  if (cli.remoteCaller !== null) {
    if (paths.length === 0) return { ...spec, packages: { names } };
    throw new MusterError(
      'INVALID_ARGUMENT',
      '--packages cannot read a file on a remote command line',
      {
        suggestion: 'name the packages, or use muster run on your own machine',
      },
    );
  }

  for (const name of names) rejectUnsupportedFile(name);
  const directory = paths[0] === undefined ? resolve('.') : dirname(paths[0]);
  const collected = new DependencyFiles(directory, spec.sync ? resolve('.') : undefined);
  for (const path of paths) collected.addFile(path);
  const { pip } = splitPackageNames(names);
  const given = [...Object.keys(spec.env ?? {}), ...Object.values(spec.secrets ?? {})];
  const usesIndex = pip.length > 0 || collected.usesIndex;
  const indexes = usesIndex ? indexSettings(cli.env, directory, given) : undefined;
  for (const wheelhouse of indexes?.wheelhouses ?? [])
    collected.addWheelhouse(wheelhouse, indexes?.isOffline ? undefined : pip);

  const root = commonDirectory([directory, ...collected.directories]);
  const inputPathOf = (local: string) => textOfPath(relative(root, local).replaceAll(sep, '/'));
  const files = collected.entryPoints.map(inputPathOf);
  const sent = await send(cli, collected, (local) =>
    [packageInputsDirectory, inputPathOf(local)].filter(Boolean).join('/'),
  );
  const python = await pythonVersion(directory);
  const directories = [...(spec.input_directories ?? []), ...sent.directories];
  const env = {
    ...indexes?.variables,
    ...collected.variables(inputPathOf, indexes?.variables['UV_FIND_LINKS']),
    ...spec.env,
  };
  return {
    ...spec,
    packages: {
      ...(names.length > 0 && { names }),
      ...(files.length > 0 && { files }),
      ...(python !== undefined && { python }),
    },
    ...(Object.keys(env).length > 0 && { env }),
    ...(sent.inputs.length > 0 && { inputs: [...(spec.inputs ?? []), ...sent.inputs] }),
    ...(directories.length > 0 && { input_directories: directories }),
  };
}

/** A program such as `jq` can have the name of a package. `poetry.lock` and `Pipfile` mean the file. */
function rejectUnsupportedFile(word: string): void {
  if (!/[.A-Z]/.test(word) || !existsSync(word) || !statSync(word).isFile()) return;
  throw new MusterError('INVALID_ARGUMENT', `--packages does not support the file ${word}`, {
    details: 'it supports requirements.txt, pyproject.toml, uv.lock and environment.yml',
    suggestion:
      'use one of these, or run another installer with --setup; for a package of this name, write conda:NAME',
  });
}

async function send(cli: Cli, collected: DependencyFiles, pathOf: (local: string) => string) {
  const client = await cli.client();
  const flags = [...collected.archives].map((local) => ({ local, path: pathOf(local) }));
  const [{ inputs: archives = [] } = {}] = await sendInputs(cli, [flags]);
  const inputs: TreeEntry[] = [...archives];
  for (const [local, text] of collected.texts) {
    const content = Buffer.from(text);
    const blob = { sha256: hash('sha256', content), size_bytes: content.length };
    await uploadBlob(
      client,
      { name: local, open: async () => Readable.from([content]) },
      blob,
      () => {},
    );
    inputs.push({ path: pathOf(local), ...blob });
  }
  const directories: InputDirectory[] = [];
  for (const { local, scanned } of collected.scanProjects())
    directories.push({ path: pathOf(local), ...(await uploadDirectory(cli, scanned, Date.now())) });
  return { inputs, directories };
}

/** The files keep their layout below this directory, so that relative paths between them stay valid. */
function commonDirectory([first = '', ...others]: readonly string[]): string {
  let common = first;
  const isOutside = (path: string) => relative(common, path).split(sep)[0] === '..';
  while (others.some(isOutside) && dirname(common) !== common) common = dirname(common);
  return common;
}
