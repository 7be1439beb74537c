/** Turns the flag `--packages` into fields of a spec, and uploads the files that the installation needs. */

import { hash } from 'node:crypto';
import { existsSync, statSync } from 'node:fs';
import { resolve } from 'node:path';
import { Readable } from 'node:stream';
import { uploadBlob } from '../../../client/files.ts';
import type { UploadPlan } from '../../../core/packages/model/project/upload-plan.ts';
import {
  packageFileKind,
  packageInputsDirectory,
  packageSelectionFields,
  parsePackageList,
} from '../../../domain/tasks/packages.ts';
import type { InputDirectory, TaskSpec, TreeEntry } from '../../../domain/tasks/spec.ts';
import { MusterError } from '../../../lib/errors.ts';
import { pick } from '../../../lib/pick.ts';
import { runProgram, userEnvironment } from '../../../lib/system/programs.ts';
import type { Cli } from '../../cli.ts';
import { sendInputs, uploadDirectory } from '../inputs.ts';
import type { RunOptions } from '../spec.ts';
import { planLocalUpload, scanProjects } from './local-files.ts';

/** Returns the spec with its packages. The variables that it already has take precedence. */
export async function withPackages(
  cli: Cli,
  plain: TaskSpec,
  options: Pick<RunOptions, 'packages' | 'upgradePackages'> & { readonly dryRun?: boolean },
): Promise<TaskSpec> {
  const spec = await withPlan(cli, plain, options.packages ?? []);
  if (options.upgradePackages && !options.dryRun)
    await (await cli.client()).request('POST /packages/upgrade', {
      spec: pick(spec, packageSelectionFields),
    });
  return spec;
}

async function withPlan(cli: Cli, spec: TaskSpec, flags: readonly string[]): Promise<TaskSpec> {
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
  const plan = planLocalUpload({
    caller: {
      directory: resolve('.'),
      is_windows: process.platform === 'win32',
      env: cli.env,
      python: await callerPython(),
      prefix: cli.env['VIRTUAL_ENV'] || cli.env['CONDA_PREFIX'],
    },
    names,
    paths,
    given: [...Object.keys(spec.env ?? {}), ...Object.values(spec.secrets ?? {})],
    sync_root: spec.sync && resolve('.'),
  });
  const { files, python } = plan;
  const sent = await send(cli, plan);
  const directories = [...(spec.input_directories ?? []), ...sent.directories];
  const env = { ...plan.env, ...spec.env };
  return {
    ...spec,
    packages: {
      ...(names.length > 0 && { names }),
      ...(files.length > 0 && { files: [...files] }),
      ...(python !== undefined && { python }),
    },
    ...(Object.keys(env).length > 0 && { env }),
    ...(sent.inputs.length > 0 && { inputs: [...(spec.inputs ?? []), ...sent.inputs] }),
    ...(directories.length > 0 && { input_directories: directories }),
  };
}

async function callerPython(): Promise<string | undefined> {
  const output = await runProgram('python3', ['--version'], { env: userEnvironment() }).catch(
    () => '',
  );
  return /^Python (3\.\d{1,2})\b/.exec(output)?.[1];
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

async function send(cli: Cli, plan: UploadPlan) {
  const client = await cli.client();
  const inputPath = (path: string) => [packageInputsDirectory, path].filter(Boolean).join('/');
  const flags = plan.archives.map(({ local, path }) => ({ local, path: inputPath(path) }));
  const [{ inputs: archives = [] } = {}] = await sendInputs(cli, [flags]);
  const inputs: TreeEntry[] = [...archives];
  for (const { path, content } of plan.contents) {
    const blob = { sha256: hash('sha256', content), size_bytes: content.length };
    const source = { name: path, open: async () => Readable.from([content]) };
    await uploadBlob(client, source, blob, () => {});
    inputs.push({ path: inputPath(path), ...blob });
  }
  const directories: InputDirectory[] = [];
  for (const { path, scanned } of scanProjects(plan))
    directories.push({
      path: inputPath(path),
      ...(await uploadDirectory(cli, scanned, Date.now())),
    });
  return { inputs, directories };
}
