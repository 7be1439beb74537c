/** The TCP sockets on which an attempt listens, as reported when it refuses a connection. */

import { addressText } from '../../lib/ip-address.ts';
import { type Static, Type } from '../../lib/schema.ts';
import { taskLimits } from './limits.ts';

export const Listeners = Type.Array(
  Type.Object({
    address: Type.String({ pattern: '^[\\da-f.:]{2,45}$' }),
    port: Type.Integer({ minimum: 1, maximum: 65_535 }),
  }),
  { maxItems: taskLimits.reportedListenersMax },
);
export type Listeners = Static<typeof Listeners>;

export function listenersText(listeners: Listeners): string {
  return listeners.map(({ address, port }) => addressText({ host: address, port })).join(', ');
}
