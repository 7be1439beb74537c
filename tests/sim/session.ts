/** A simulated control link session. */
import type { OutgoingMessage } from '../../src/platform/link/model/messages.ts';
import { type Receiver, Wire } from './link.ts';
import type { Machine } from './machine.ts';

/** Maximum time for one side to detect a half-open connection. */
const detectionMsMax = 120_000;

/** One connection between a daemon and the controller. */
export class Session {
  readonly id: number;
  readonly machine: Machine;
  readonly #up: Wire;
  readonly #down: Wire;

  constructor(
    id: number,
    machine: Machine,
    ends: { readonly controller: Receiver; readonly worker: Receiver },
  ) {
    const { world } = machine.environment;
    this.id = id;
    this.machine = machine;
    this.#up = new Wire(world, machine.uplink, ends.controller);
    this.#down = new Wire(world, machine.downlink, ends.worker);
  }

  /** Sends a message to the controller and returns its ID. */
  toController(draft: OutgoingMessage): string {
    return this.#up.send(draft, this.machine.id, 'controller');
  }

  toWorker(draft: OutgoingMessage): void {
    this.#down.send(draft, 'controller', this.machine.id);
  }

  closeByWorker(): void {
    this.#up.end();
  }

  closeByController(): void {
    this.#down.end();
  }

  /**
   * Breaks the connection and drops the messages in flight.
   * @param silently If true, the controller is slow to detect the break.
   */
  cut(silently = false): void {
    const { world, faults } = this.machine.environment;
    const { random } = world;
    world.note(this.machine.id, `link ${this.id} breaks`);
    const noticeMs = (isLate: boolean) =>
      isLate ? random.integer(0, detectionMsMax) : random.integer(0, 100);
    this.#up.break(noticeMs(silently || random.chance(faults.halfOpen)));
    this.#down.break(noticeMs(random.chance(faults.halfOpen)));
  }
}
