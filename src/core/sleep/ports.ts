/** The operations of a machine that sleep and wake need. */
import type { WakeInterface } from './model/link-messages.ts';

export interface SleepAdapters {
  /** Runs the suspend command, which may return before the machine sleeps. Rejects if it fails. */
  suspend(): Promise<void>;
  /** The IPv4 interfaces that have a MAC address. */
  wakeInterfaces(): readonly WakeInterface[];
  /** Broadcasts a magic packet, if this machine is in the same subnet. Rejects with the socket's error. */
  wake(neighbour: WakeInterface): Promise<void>;
}
