/** Node module that installs the packages of tasks, and solves for other nodes. */

import type { NodeModule } from '../../platform/node/module.ts';
import type { AttemptHook } from '../worker/node/attempt-hook.ts';
import { Environments, type EnvironmentsDeps } from './node/environments.ts';

export function packagesModule(deps: EnvironmentsDeps) {
  const environments = new Environments(deps);
  const hook: AttemptHook = {
    name: 'packages',
    async prepare(attempt, { secrets }) {
      if (attempt.assignment.spec.packages === undefined) return undefined;
      const { tree, path, env } = await environments.provide(attempt, secrets);
      return { packageTree: tree, path, packageEnv: env };
    },
    async adopt(attempt) {
      if (attempt.assignment.spec.packages) environments.keep(attempt);
    },
  };
  const module: NodeModule = {
    linkHandlers: { package_solve_request: (request) => environments.solveFor(request) },
  };
  return { ...module, hook };
}
