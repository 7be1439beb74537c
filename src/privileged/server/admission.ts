/**
 * Admits attempts under the lending rules: the on/off switch, the hours, and the
 * caps on CPUs and memory. The daemon applies the same rules first.
 *
 * An attempt that starts under a cap has a reservation until the driver reports its end. The reservation
 * is a file in the attempt directory, so it outlasts the daemon's connection and this process.
 */

import { join } from 'node:path';
import { closedByClock } from '../../core/nodes/lending/model/clock-rules.ts';
import type { LendingRules } from '../../domain/nodes/lending-rules.ts';
import { defaultMemoryBytes, type Resources } from '../../domain/nodes/resources.ts';
import type { ItemLedger } from '../../execution/exec-driver/items/item-ledger.ts';
import type { AttemptKey, Launch } from '../../execution/ports.ts';
import { runtimeFor } from '../../execution/runtimes/model/runtimes.ts';
import { MusterError } from '../../lib/errors.ts';
import { Directory } from '../../lib/linux/directory.ts';
import { usableCpus, usableMemoryBytes } from '../../lib/linux/process-limits.ts';

const fileName = 'reservation.json';
const fileBytesMax = 256;
const nameOf = ({ taskId, attempt }: AttemptKey) => `${taskId}.${attempt}`;

export class Admission {
  readonly #activeDirectory: string;
  readonly #items: ItemLedger | undefined;
  /** The reservations by attempt name. */
  readonly #reserved: Promise<Map<string, Resources>>;

  /** Reading these takes a dozen files, so a change applies from the daemon's next start. */
  readonly #usable = { cpus: usableCpus(), memoryBytes: usableMemoryBytes() };

  constructor(attemptsDirectory: string, items?: ItemLedger) {
    this.#items = items;
    this.#activeDirectory = join(attemptsDirectory, 'active');
    this.#reserved = this.#load();
  }

  /**
   * Reserves the attempt's resources, and returns the launch with the caps in place of any missing limits.
   * Rejects with UNAVAILABLE, after which the controller reschedules the task.
   */
  async admit(launch: Launch, rules: LendingRules, wallMs: number): Promise<Launch> {
    const closed = closedByClock(rules, wallMs, (atMs) => -new Date(atMs).getTimezoneOffset());
    if (closed !== null) throw notLent(closed);
    const { cpus: cpusMax, memory_bytes: bytesMax } = rules;
    if (cpusMax === null && bytesMax === null) return { ...launch, totalLimits: {} };
    // These are the smallest reservations that the scheduler makes for an attempt without limits.
    const { cpus = 0, memoryBytes = defaultMemoryBytes } = launch;
    // Give a microVM without a memory limit the default size. If it got the whole cap, QEMU and the
    // guest kernel would exceed the cap.
    const { guest } = runtimeFor(launch.isolationLevel);
    const wanted = {
      milliCpus: Math.ceil(cpus * 1000),
      memoryBytes:
        guest?.withOverhead(launch.memoryBytes ?? guest.memoryBytesDefault) ?? memoryBytes,
    };
    const reserved = await this.#reserved;
    const name = nameOf(launch.key);
    if (reserved.has(name)) throw notLent('the attempt is already running');
    const total = (resource: keyof Resources) =>
      [...reserved.values()].reduce((sum, each) => sum + each[resource], wanted[resource]);
    if (total('milliCpus') > (cpusMax ?? Infinity) * 1000) throw notLent('not enough free CPUs');
    if (total('memoryBytes') > (bytesMax ?? Infinity)) throw notLent('not enough free memory');
    reserved.set(name, wanted);
    try {
      const item = this.#items?.get(launch.directory);
      if (item) item.notes = { [fileName]: JSON.stringify(wanted) };
      else {
        using directory = Directory.open(launch.directory);
        await directory.writeFile(fileName, JSON.stringify(wanted), 0o600);
      }
    } catch (error) {
      reserved.delete(name);
      throw error;
    }
    const cpuCap = cpusMax !== null && cpusMax < this.#usable.cpus && { cpus: cpusMax };
    const memoryCap = bytesMax !== null &&
      bytesMax < this.#usable.memoryBytes && { memoryBytes: bytesMax };
    return {
      ...launch,
      // A container engine treats a limit of 0 as no limit.
      ...(!(cpus > 0) && cpuCap),
      ...(guest === undefined && !launch.memoryBytes && memoryCap),
      totalLimits: { ...cpuCap, ...memoryCap },
    };
  }

  async isReserved(key: AttemptKey): Promise<boolean> {
    return (await this.#reserved).has(nameOf(key));
  }

  /** Ends the reservation of an attempt that has no processes. Never rejects. */
  async release(key: AttemptKey): Promise<void> {
    if (!(await this.#reserved).delete(nameOf(key))) return;
    const item = this.#items?.get(join(this.#activeDirectory, nameOf(key)));
    if (item) return void (item.notes = {});
    try {
      using active = Directory.open(this.#activeDirectory);
      await active.remove(`${nameOf(key)}/${fileName}`);
    } catch {
      // Ignore the failure. The next daemon releases the reservation again when it adopts the attempt.
    }
  }

  async #load(): Promise<Map<string, Resources>> {
    const reserved = new Map<string, Resources>();
    await this.#items?.recover();
    using active = Directory.find(this.#activeDirectory);
    for (const name of (await active?.list()) ?? []) {
      const file = await active?.read(`${name}/${fileName}`, fileBytesMax);
      // The file can be incomplete after a crash before the launch, or after a power cut.
      if (!file || !String(file.bytes).endsWith('}')) continue;
      // Only root can write this file.
      reserved.set(name, JSON.parse(String(file.bytes)) as Resources);
    }
    return reserved;
  }
}

function notLent(details: string): MusterError {
  return new MusterError(
    'UNAVAILABLE',
    "the lending rules of the machine's owner forbid this attempt",
    {
      details,
    },
  );
}
