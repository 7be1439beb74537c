/** Controller module for terminals and forwarded TCP connections. */

import type { Audit } from '../../cluster/accounts/controller/audit.ts';
import type { ControllerContext, ControllerModule } from '../../platform/controller.ts';
import type { Links } from '../../platform/link/controller/links.ts';
import type { NodeDirectory } from '../nodes/controller/directory.ts';
import type { TaskReader } from '../tasks/controller/task-reader.ts';
import {
  ConnectionOperations,
  type KeepAwake,
  TerminalOperations,
  Terminals,
} from './controller.ts';

interface TerminalsDeps {
  readonly keepAwake: KeepAwake;
  readonly audit: Audit;
  readonly nodeDirectory: NodeDirectory;
  readonly links: Links;
  readonly tasks: TaskReader;
}

export function terminalsModule({ clock }: ControllerContext, deps: TerminalsDeps) {
  const { links } = deps;
  const operations = {
    terminals: new TerminalOperations({ ...deps, terminals: new Terminals(links, clock) }),
    connections: new ConnectionOperations(deps),
  };
  const module: ControllerModule = {};
  return { ...module, operations };
}
