/** Control link messages for sleep and Wake-on-LAN. */
import { nullable, type Static, Type } from '../../../lib/schema.ts';
import { defineMessages, text } from '../../../platform/link/model/define-messages.ts';

/** The number of network interfaces through which one node can be woken. */
export const wakeInterfacesMax = 8;

const WakeInterface = Type.Object({
  /** The MAC address as a 48-bit number. */
  mac: Type.Integer({ minimum: 1, maximum: 2 ** 48 - 1 }),
  /** An IPv4 address with its prefix length, such as `192.168.1.7/24`. */
  cidr: text(18),
});
export type WakeInterface = Static<typeof WakeInterface>;

export const sleepMessages = defineMessages({
  /** Requests permission to suspend. Unless the response has a refusal, the node must register again. */
  sleep_request: {
    data: { interfaces: Type.Array(WakeInterface, { maxItems: wakeInterfacesMax }) },
    response: Type.Object({ refusal: nullable(text(256)) }),
  },

  /** Makes a node broadcast a Wake-on-LAN packet on its interfaces in the same subnet. */
  wake_neighbour: { data: WakeInterface.properties },
});
