/** The runtimes of the exec driver. The container driver implements the engine. See README.md. */

import { bubblewrapRuntime } from './bubblewrap/runtime.ts';
import { hostProcessRuntime } from './host/runtime.ts';
import { microvmRuntime } from './microvm/runtime.ts';
import { runcRuntime } from './runc/runtime.ts';
import type { Runtime, RuntimeContext } from './runtime.ts';

export function createRuntimes(context: RuntimeContext): readonly Runtime[] {
  return [
    hostProcessRuntime(context),
    bubblewrapRuntime(context),
    runcRuntime(context),
    microvmRuntime(context),
  ];
}
