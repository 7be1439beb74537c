import type { NodeContext } from '../../../daemon/node/context.ts';
import { MusterError } from '../../../lib/errors.ts';
import type { ControllerAddress } from '../../enrolment/model/join-messages.ts';
import { type Address, addressText } from '../../gossip/model/swim/address.ts';
import { keepOwnAddress } from './membership.ts';

/** A copy that runs answers a beacon at once. */
const answerMs = 1000;
/** Anybody can have us ask, by repeating what an earlier start of ours has said. */
const pauseMs = 1000;

export interface OwnController {
  /** Which start it is, and since when. */
  running(): { readonly boot: string; readonly uptime_ms: number };
  /** Is there no task that it could begin a second time? */
  readonly isIdle: boolean;
  /** A copy of it began and has to stop. */
  copyFound(at: string): void;
}

interface Surroundings {
  controller(): OwnController | null;
  /** Where this node is reached. */
  own(): ControllerAddress | undefined;
  /** Ends the daemon. */
  stop(): void;
}

/**
 * A controller whose data were copied while it was down comes back beside the copy, and both would run the
 * same tasks. They hear each other's beacons, and the one that has run longer goes on: the data of the other
 * one are older.
 */
export class CopiedController {
  readonly #context: NodeContext;
  readonly #around: Surroundings;
  #askedMs = Number.NEGATIVE_INFINITY;
  readonly #refusal = Promise.withResolvers<never>();
  #isStarting = true;

  constructor(context: NodeContext, around: Surroundings) {
    this.#context = context;
    this.#around = around;
    this.#refusal.promise.catch(() => {});
  }

  /** Before it gives out work. Rejects with CONFLICT when the other one is to go on. */
  async settle(): Promise<void> {
    if (this.#around.controller()?.isIdle === false) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const cancel = this.#context.clock.after(answerMs, resolve);
      await Promise.race([promise, this.#refusal.promise]).finally(cancel);
    }
    this.#isStarting = false;
  }

  /** Somebody who has this node's key may have their door there. Never rejects. */
  async heard(door: Address): Promise<void> {
    const { clock, identity, credentials, log } = this.#context;
    const controller = this.#around.controller();
    if (controller === null || clock.now() - this.#askedMs < pauseMs) return;
    this.#askedMs = clock.now();
    const other = await this.#context.controllerAt(identity.nodeId, door, credentials());
    const own = controller.running();
    if (other === null || other.boot === own.boot) return;
    const at = addressText(door);
    if (other.uptimeMs < own.uptime_ms) {
      log.warn('a copy of this controller was started; it has to stop', { at });
      return controller.copyFound(at);
    }
    // The next start looks there first.
    const known = this.#around.own();
    if (known) await keepOwnAddress(this.#context, { ...known, https: at });
    const refusal = secondController(at);
    log.error(refusal.message, { details: refusal.details, suggestion: refusal.suggestion });
    if (this.#isStarting) this.#refusal.reject(refusal);
    else this.#around.stop();
  }
}

function secondController(at: string): MusterError {
  return new MusterError('CONFLICT', 'another controller runs with the identity of this one', {
    details: `it answers at ${at} and has run longer; this one has stopped, and its data stay as they are`,
    suggestion: 'to go on with this one instead, stop the other one first: muster down, there',
  });
}
