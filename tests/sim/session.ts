import type { OutgoingMessage } from '../../src/platform/link/model/messages.ts';
import { type Receiver, Wire } from './link.ts';
import type { Machine } from './machine.ts';

/** How long an end may take to notice that its peer is gone without a word. */
const noticeMsMax = 120_000;

/** A link between one daemon and the controller, from its opening to its end. */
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
    const { world } = machine.surroundings;
    this.id = id;
    this.machine = machine;
    this.#up = new Wire(world, machine.up, ends.controller);
    this.#down = new Wire(world, machine.down, ends.worker);
  }

  /** @returns the message's id */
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

  /** What is under way is lost. @param silently the controller is not told soon */
  cut(silently = false): void {
    const { world, faults } = this.machine.surroundings;
    const { random } = world;
    world.note(this.machine.id, `link ${this.id} breaks`);
    const noticeMs = (isLate: boolean) =>
      isLate ? random.integer(0, noticeMsMax) : random.integer(0, 100);
    this.#up.break(noticeMs(silently || random.chance(faults.halfOpen)));
    this.#down.break(noticeMs(random.chance(faults.halfOpen)));
  }
}
