/** Controller module that runs CLI commands entered in the web console. */

import type { RegionClientAdapters } from '../../apps/memory/controller/regions.ts';
import type { CommandLine } from '../../lib/ports/process.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import { CommandOperations } from './controller.ts';

/** The console also needs the controller to use the memory protocol in its place. */
export interface WebAdapters extends RegionClientAdapters {
  readonly commandLine: CommandLine;
}

export function webModule({ commandLine, clock }: ControllerContext & WebAdapters) {
  const module: ControllerModule = {};
  return { ...module, operations: new CommandOperations(commandLine, clock) };
}
