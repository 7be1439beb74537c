/** Controller module for the endpoints of Compose projects. */

import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import { projects } from './api.ts';
import type { ProjectDeps } from './controller/project-deps.ts';
import { ProjectOperations } from './controller/projects.ts';

/** @param later Called once all modules have been constructed. */
export function composeModule(
  { clock }: ControllerContext,
  later: () => Omit<ProjectDeps, 'clock'>,
): ControllerModule {
  return {
    addEndpoints(endpoints) {
      endpoints.add(projects, new ProjectOperations({ ...later(), clock }).endpoints);
    },
  };
}
