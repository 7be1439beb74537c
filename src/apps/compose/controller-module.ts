/** Controller module for the endpoints of Compose projects. */

import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Definitions } from '../backups/controller/definitions.ts';
import { projects } from './api.ts';
import type { ProjectDeps } from './controller/project-deps.ts';
import { ProjectOperations } from './controller/projects.ts';

/** @param later Called once all modules have been constructed. */
export function composeModule(
  { clock }: ControllerContext,
  later: () => Omit<ProjectDeps, 'clock'>,
) {
  const deps = () => ({ ...later(), clock });
  const module: ControllerModule = {
    addEndpoints(endpoints) {
      endpoints.add(projects, new ProjectOperations(deps()).endpoints);
    },
  };
  // Like deployments, they load the YAML parser on first use.
  const load = () => import('./controller/definitions.ts');
  const definitions: Definitions = {
    of: async (ref) => await (await load()).savedDefinition(deps(), ref),
    needsOf: async (...request) => await (await load()).needsOf(deps(), ...request),
    plan: async (...request) => await (await load()).planDefinition(deps(), ...request),
    changedImages: async (...request) => await (await load()).changedImages(deps(), ...request),
  };
  return { ...module, definitions };
}
