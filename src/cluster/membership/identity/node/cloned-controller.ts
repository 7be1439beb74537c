/**
 * Detects a second controller that runs with this node's identity, and stops the newer of the two.
 */

import type { ControllerAddress } from '../../../../domain/cluster/join-messages.ts';
import { MusterError } from '../../../../lib/errors.ts';
import { type Address, addressText } from '../../../../lib/ip-address.ts';
import type { NodeContext } from '../../../../platform/node/context.ts';
import type { LocalControllerHandle } from '../ports.ts';
import { saveControllerAddress } from './membership.ts';

/**
 * How long startup waits for a response from a clone. A running clone responds to a beacon
 * immediately.
 */
const cloneWaitMs = 1000;
/**
 * Minimum time between probes, because anyone can trigger one by replaying an old beacon of this
 * node.
 */
const probeIntervalMs = 1000;

interface CloneGuardDeps {
  controller(): LocalControllerHandle | null;
  /** This controller's addresses. */
  localAddress(): ControllerAddress | undefined;
  /** Stops the daemon. */
  stop(): void;
}

/**
 * Stops the newer of two controllers that were started from copies of the same data directory,
 * because both would run the same tasks. They detect each other through beacons. The one with the
 * longer uptime continues, because its data is newer.
 */
export class ClonedControllerGuard {
  readonly #context: NodeContext;
  readonly #deps: CloneGuardDeps;
  #lastProbeMs = Number.NEGATIVE_INFINITY;
  readonly #conflict = Promise.withResolvers<never>();
  #isStarting = true;

  constructor(context: NodeContext, deps: CloneGuardDeps) {
    this.#context = context;
    this.#deps = deps;
    this.#conflict.promise.catch(() => {});
  }

  /** Call before scheduling work. Rejects with CONFLICT if a clone has been running for longer. */
  async waitForCloneCheck(): Promise<void> {
    if (this.#deps.controller()?.isIdle === false) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const cancel = this.#context.clock.after(cloneWaitMs, resolve);
      await Promise.race([promise, this.#conflict.promise]).finally(cancel);
    }
    this.#isStarting = false;
  }

  /** Probes an HTTPS address that was announced with this node's key. Never rejects. */
  async checkForClone(server: Address): Promise<void> {
    const { clock, identity, credentials, log } = this.#context;
    const controller = this.#deps.controller();
    if (controller === null || clock.now() - this.#lastProbeMs < probeIntervalMs) return;
    this.#lastProbeMs = clock.now();
    const other = await this.#context.probeControllerAt(identity.nodeId, server, credentials());
    const local = controller.running();
    if (other === null || other.boot === local.boot) return;
    const at = addressText(server);
    if (other.uptimeMs < local.uptime_ms) {
      log.warn('a clone of this controller was started and must stop', { at });
      return controller.onCloneDetected(at);
    }
    // Save the clone's address, so that the next start checks it first.
    const known = this.#deps.localAddress();
    if (known) await saveControllerAddress(this.#context, { ...known, https: at });
    const conflict = secondController(at);
    log.error(conflict.message, { details: conflict.details, suggestion: conflict.suggestion });
    if (this.#isStarting) this.#conflict.reject(conflict);
    else this.#deps.stop();
  }
}

function secondController(at: string): MusterError {
  return new MusterError('CONFLICT', 'another controller is running with the same identity', {
    details: `the controller at ${at} has run longer, so this one stopped; its data is unchanged`,
    suggestion:
      'to use this controller instead, first run `muster system down` on the other machine',
  });
}
