/** Gives the planner of `--packages` the files of this machine, and checks what the plan uploads. */

import { existsSync, lstatSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { readSmallFile } from '../../../client/small-file.ts';
import { type ScannedDirectory, scanDirectory } from '../../../client/sync/scan.ts';
import type { LocalFiles } from '../../../core/packages/model/project/caller.ts';
import {
  type PackageRequest,
  planUpload,
  type UploadPlan,
} from '../../../core/packages/model/project/upload-plan.ts';
import { checkArchive, checkIncludedFile, checkProject } from './sendable-files.ts';

/** @throws the errors of `planUpload`, and INVALID_ARGUMENT for a file that must not be sent */
export function planLocalUpload(request: PackageRequest): UploadPlan {
  const kindOf = (path: string) => {
    if (!existsSync(path)) return undefined;
    return statSync(path).isDirectory() ? 'directory' : 'file';
  };
  const files: LocalFiles = {
    kindOf,
    list: (path) => (kindOf(path) === 'directory' ? readdirSync(path) : []),
    read(path, purpose) {
      if (!existsSync(path)) return undefined;
      if (purpose === 'included' || (purpose === 'named' && lstatSync(path).isSymbolicLink()))
        checkIncludedFile(path, request.paths);
      return readSmallFile(path);
    },
  };
  const plan = planUpload(request, files);
  for (const { local } of plan.archives) checkArchive(local);
  for (const { local } of plan.projects) checkProject(local);
  return plan;
}

/** Lists the source directories of local packages, as `--sync` would, without what is sent separately. */
export function scanProjects({ projects, contents, archives }: UploadPlan) {
  const separate = new Set([...contents, ...archives].map(({ path }) => join(path)));
  return projects.map(({ local, path }) => {
    const scanned = scanDirectory(local);
    const entries = scanned.entries.filter((entry) => {
      const name = Buffer.from(entry.path, 'latin1').toString();
      return !separate.has(join(path, name)) && !scanned.likelySecrets.includes(name);
    });
    return { local, path, scanned: { ...scanned, entries } satisfies ScannedDirectory };
  });
}
