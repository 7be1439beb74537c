/** Controller module for terminals and forwarded TCP connections. */

import type { Audit } from '../../accounts/controller/audit.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller/module.ts';
import type { Queue } from '../controller/queue.ts';
import type { TaskOperations } from '../controller/tasks.ts';
import { ConnectionOperations, TerminalOperations, Terminals } from './controller.ts';

interface TerminalsDeps {
  readonly audit: Audit;
  readonly queue: Queue;
  readonly tasks: TaskOperations;
}

export function terminalsModule({ clock }: ControllerContext, deps: TerminalsDeps) {
  const { links } = deps.queue;
  const operations = {
    terminals: new TerminalOperations({ ...deps, terminals: new Terminals(links, clock) }),
    connections: new ConnectionOperations({ ...deps, links }),
  };
  const module: ControllerModule = {};
  return { ...module, operations };
}
