/** Controller module that serves Muster executables to joining and upgrading nodes. */

import type { ExecutableFiles } from '../lib/ports/process.ts';
import type { ControllerContext, ControllerModule } from '../platform/controller/module.ts';
import { programs as programEndpoints } from './api.ts';
import { ExecutableOperations } from './controller.ts';

export interface InstallAdapters {
  readonly programs: ExecutableFiles;
}

export function installModule({ programs, clock }: ControllerContext & InstallAdapters) {
  const operations = new ExecutableOperations(programs, clock);
  const module: ControllerModule = {
    addEndpoints: (endpoints) => endpoints.add(programEndpoints, operations.endpoints),
  };
  return { ...module, operations };
}
