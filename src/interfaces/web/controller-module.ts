/** Controller module that runs CLI commands entered in the web console. */

import type { CommandLine } from '../../lib/ports/process.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import { CommandOperations } from './controller.ts';

export interface WebAdapters {
  readonly commandLine: CommandLine;
}

export function webModule({ commandLine, clock }: ControllerContext & WebAdapters) {
  const module: ControllerModule = {};
  return { ...module, operations: new CommandOperations(commandLine, clock) };
}
