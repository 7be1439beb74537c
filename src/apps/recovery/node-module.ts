/** Node module that keeps the controller's service state, and returns it to a restored controller. */
import { errorText } from '../../lib/errors.ts';
import type { LinkClient } from '../../platform/link/node.ts';
import type { NodeContext } from '../../platform/node/context.ts';
import type { NodeModule } from '../../platform/node/module.ts';
import type { SealedState } from './model/link-messages.ts';
import { isNewerState, noVersion } from './model/state.ts';
import type { StateFile } from './ports.ts';

export interface StateFileAdapters {
  readonly stateFile: StateFile;
}

export function recoveryModule(
  { log }: NodeContext,
  { stateFile }: StateFileAdapters,
  { link }: { readonly link: LinkClient },
) {
  let kept: SealedState | null = null;
  let writes = Promise.resolve();
  const module: NodeModule = {
    async start() {
      kept = await stateFile.read();
    },
    stop: () => writes,
    linkHandlers: {
      service_state(state) {
        if (kept && !isNewerState(state, kept)) return;
        kept = state;
        writes = writes
          .then(() => (kept === state ? stateFile.write(state) : undefined))
          .catch((error: unknown) =>
            log.warn('failed to save the service state', { problem: errorText(error) }),
          );
      },
      service_state_wanted() {
        if (kept) link.send({ message_type: 'service_state', data: kept });
      },
    },
  };
  function registration() {
    const { generation, sequence } = kept ?? noVersion;
    return { service_state: { generation, sequence } };
  }
  return { ...module, registration };
}
