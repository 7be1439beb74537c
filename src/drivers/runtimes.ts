/** The runtimes of the exec driver. The container driver implements the engine. See README.md. */
import { hostProcessRuntime } from './host-process/runtime.ts';
import { microvmRuntime } from './microvm/runtime.ts';
import { runcRuntime } from './oci/runtime.ts';
import type { Runtime, RuntimeContext } from './process/runtime.ts';
import { bubblewrapRuntime } from './sandbox/runtime.ts';

export function createRuntimes(context: RuntimeContext): readonly Runtime[] {
  return [
    hostProcessRuntime(context),
    bubblewrapRuntime(context),
    runcRuntime(context),
    microvmRuntime(context),
  ];
}
