/** Node module that installs the packages of tasks, and solves for other nodes. */

import type { InstalledPackages } from '../../domain/tasks/outcome.ts';
import type { NodeModule } from '../../platform/node/module.ts';
import type { Attempt, AttemptHook } from '../worker/node/attempt-hook.ts';
import { Environments, type EnvironmentsDeps } from './node/environments.ts';

export function packagesModule(deps: EnvironmentsDeps) {
  const environments = new Environments(deps);
  /** By the directory of a live attempt. */
  const versions = new Map<string, InstalledPackages>();
  const remember = ({ directory, ended }: Attempt, installed: InstalledPackages) => {
    versions.set(directory, installed);
    void ended.then(() => versions.delete(directory));
  };
  const hook: AttemptHook = {
    name: 'packages',
    async prepare(attempt, { secrets }) {
      if (attempt.assignment.spec.packages === undefined) return undefined;
      const { tree, path, env, installed } = await environments.provide(attempt, secrets);
      remember(attempt, installed);
      return { packageTree: tree, path, packageEnv: env };
    },
    async adopt(attempt) {
      if (attempt.assignment.spec.packages === undefined) return;
      environments.keep(attempt);
      // A rejection would kill the attempt.
      const found = await environments.findFor(attempt).catch(() => undefined);
      if (found) remember(attempt, found.installed);
    },
    async exited({ directory }, report) {
      const packages = versions.get(directory);
      return packages ? { ...report, outcome: { ...report.outcome, packages } } : report;
    },
  };
  const module: NodeModule = {
    linkHandlers: { package_solve_request: (request) => environments.solveFor(request) },
  };
  return { ...module, hook };
}
