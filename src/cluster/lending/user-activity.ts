import type { KernelFiles } from '../../lib/linux/kernel-files.ts';
import type { Clock } from '../../lib/ports/clock.ts';
import type { Presence } from '../inventory/ports.ts';

/** The consoles at which people sit; a machine of its own has them even when it has no screen. */
const consoles = Array.from({ length: 12 }, (_, index) => `tty${index + 1}`);
/** Drivers of keyboards and touchpads that laptops have on an I2C bus. */
const i2cDrivers = ['i2c_hid', 'i2c_hid_acpi', 'i2c_hid_of'];

export interface InputPresenceDeps {
  readonly files: KernelFiles;
  readonly clock: Clock;
  /** Terminals that Muster itself has opened here, as `pts/5`: who looks into a task does not count. */
  ownTerminals(): ReadonlySet<string>;
}

/**
 * Sees that somebody types or moves a mouse, without a desktop, without rights, and without ever reading
 * what: the kernel counts what input devices send, and notes when a terminal was read last. (The times of
 * `/dev/input/event*` do not change by use.)
 */
export class InputPresence implements Presence {
  readonly #deps: InputPresenceDeps;
  #counts: ReadonlyMap<string, number> | null = null;
  #usedAtMs = Number.NEGATIVE_INFINITY;

  constructor(deps: InputPresenceDeps) {
    this.#deps = deps;
  }

  async idleMs(): Promise<number | undefined> {
    const { clock } = this.#deps;
    const { names, hasUnseen } = await this.#usbDevices();
    const [counts, terminals, isRemote] = await Promise.all([
      this.#inputCounts(names),
      this.#terminals(),
      this.#hasRemoteDesktop(),
    ]);
    const before = this.#counts;
    this.#counts = counts;
    const isNew = ([name, count]: [string, number]) => before?.get(name) !== count;
    const isUsed = before !== null && [...counts].some(isNew);
    // Who may be there now was there until now, should the device that hides it go.
    if (isUsed || isRemote || hasUnseen) this.#usedAtMs = clock.now();
    if (hasUnseen) return undefined;
    // A container sees pseudo terminals of its own, and nothing of who sits at the machine.
    if (counts.size === 0 && !isRemote && !terminals.some(({ name }) => name.startsWith('tty')))
      return undefined;
    // Remembered, because a terminal goes with whoever closes it.
    const ages = terminals.map(({ usedAtMs }) => Math.max(0, clock.wallNow() - usedAtMs));
    this.#usedAtMs = Math.max(this.#usedAtMs, clock.now() - Math.min(...ages));
    return clock.now() - this.#usedAtMs;
  }

  async #inputCounts(usbDevices: ReadonlySet<string>): Promise<ReadonlyMap<string, number>> {
    const { files } = this.#deps;
    const drivers = i2cDrivers.map((driver) => files.list(`sys/bus/i2c/drivers/${driver}`));
    const names = (await Promise.all(drivers))
      .flat()
      .filter((name) => name.startsWith('i2c-'))
      .map((name) => name.slice('i2c-'.length));
    const interrupts = inputInterrupts((await files.read('proc/interrupts')) ?? '', names);
    const sent = await Promise.all(
      [...usbDevices].map(async (device): Promise<[string, number]> => {
        return [device, Number(await files.read(`sys/bus/usb/devices/${device}/urbnum`))];
      }),
    );
    return new Map([...interrupts, ...sent.filter(([, count]) => Number.isFinite(count))]);
  }

  /**
   * USB devices that send something when people use what hangs on them. What is connected by Bluetooth is
   * seen by its adapter, unless that is part of the board.
   */
  async #usbDevices(): Promise<{ names: ReadonlySet<string>; hasUnseen: boolean }> {
    const { files } = this.#deps;
    const inputs = parseInputDevices((await files.read('proc/bus/input/devices')) ?? '');
    const names = new Set([...inputs.usb, ...(await this.#keyboardsAndMice())]);
    if (!inputs.hasUnplaced) return { names, hasUnseen: false };
    const directory = 'sys/class/bluetooth';
    const adapters = await Promise.all(
      (await files.list(directory)).map(async (name) =>
        usbDeviceOf((await files.realPath(`${directory}/${name}`)) ?? ''),
      ),
    );
    const found = adapters.filter((device) => device !== undefined);
    return { names: new Set([...names, ...found]), hasUnseen: found.length === 0 };
  }

  async #hasRemoteDesktop(): Promise<boolean> {
    const read = (file: string) => this.#deps.files.read(`proc/net/${file}`);
    const connections = await Promise.all(['tcp', 'tcp6'].map(read));
    return connections.some((text) => hasRemoteDesktop(text ?? ''));
  }

  /** By what they say of themselves, also where the kernel's list of inputs is closed to us. */
  async #keyboardsAndMice(): Promise<readonly string[]> {
    const { files } = this.#deps;
    const directory = 'sys/bus/usb/devices';
    const interfaces = (await files.list(directory)).filter((name) => name.includes(':'));
    const found = await Promise.all(
      interfaces.map(async (name) => {
        const read = async (file: string) => (await files.read(`${directory}/${file}`))?.trim();
        // Class 3 is for human interfaces; 1 is a keyboard and 2 a mouse, the rest may be a power supply.
        if ((await read(`${name}/bInterfaceClass`)) !== '03') return [];
        const protocol = await read(`${name}/bInterfaceProtocol`);
        if (protocol !== '01' && protocol !== '02') return [];
        return name.split(':', 1);
      }),
    );
    return found.flat();
  }

  /** When each terminal was read last, ms since 1970. */
  async #terminals(): Promise<readonly { readonly name: string; readonly usedAtMs: number }[]> {
    const { files, ownTerminals } = this.#deps;
    const own = ownTerminals();
    const others = (await files.list('dev/pts')).filter((name) => /^\d+$/.test(name));
    const names = [...consoles, ...others.map((name) => `pts/${name}`)];
    const found = await Promise.all(
      names
        .filter((name) => !own.has(name))
        .map(async (name) => ({ name, usedAtMs: await files.readAtMs(`dev/${name}`) })),
    );
    return found.flatMap(({ name, usedAtMs }) =>
      usedAtMs === undefined ? [] : [{ name, usedAtMs }],
    );
  }
}

/** Pointing devices and tablets, game controllers, and keyboards that have more than a few keys. */
const usedByPeople = /\b(mouse\d+|js\d+|sysrq)\b/;
/** The USB device nearest to an input: `1-2.4` of `…/usb1/1-2/1-2.4/1-2.4:1.0/…`. */
const usbDevice = /.*\/(\d+-[\d.]+):\d+\.\d+(?:\/|$)/;
const bluetoothBus = '0005';

/** Where what people have in their hands can be seen at work. */
interface InputDevices {
  /** USB devices that they hang on; with Bluetooth, the adapter. */
  readonly usb: ReadonlySet<string>;
  /** One hangs on a Bluetooth adapter that is not told, or nobody knows where. */
  readonly hasUnplaced: boolean;
}

/** `/proc/bus/input/devices`. */
function parseInputDevices(text: string): InputDevices {
  const usb = new Set<string>();
  let hasUnplaced = false;
  for (const block of text.split(/\n\s*\n/)) {
    if (!usedByPeople.test(/^H: Handlers=(.*)$/m.exec(block)?.[1] ?? '')) continue;
    const path = /^S: Sysfs=(.*)$/m.exec(block)?.[1];
    const device = usbDeviceOf(path ?? '');
    if (device !== undefined) usb.add(device);
    else if (path === undefined || block.includes(`Bus=${bluetoothBus}`)) hasUnplaced = true;
  }
  return { usb, hasUnplaced };
}

/** The USB device that something in sysfs belongs to. */
function usbDeviceOf(path: string): string | undefined {
  return usbDevice.exec(path)?.[1];
}

/** RDP, VNC, and what streams games. */
const isRemoteDesktop = (port: number) =>
  port === 3389 || (port >= 5900 && port < 6000) || [47_984, 47_989, 48_010].includes(port);
const established = '01';

/** Does somebody look at this machine's screen from elsewhere? By `/proc/net/tcp` or `tcp6`. */
function hasRemoteDesktop(connections: string): boolean {
  return connections.split('\n').some((line) => {
    const [, port, state] = /^\s*\d+: [\dA-F]+:([\dA-F]{4}) \S+ ([\dA-F]{2}) /.exec(line) ?? [];
    return state === established && isRemoteDesktop(Number.parseInt(port ?? '', 16));
  });
}

/**
 * How often each input device has interrupted the processor: `/proc/interrupts`, of which only the lines
 * of keyboards, mice and touchpads count.
 * @param names of devices beside those at the PS/2 controller
 */
function inputInterrupts(text: string, names: readonly string[]): ReadonlyMap<string, number> {
  const wanted = ['i8042', ...names];
  const counts = new Map<string, number>();
  for (const line of text.split('\n')) {
    const [, number, columns = ''] = /^\s*(\d+):((?:\s+\d+)+)\s/.exec(line) ?? [];
    if (number === undefined || !wanted.some((name) => line.includes(name))) continue;
    const counted = columns.trim().split(/\s+/).map(Number);
    counts.set(
      `interrupt ${number}`,
      counted.reduce((sum, count) => sum + count, 0),
    );
  }
  return counts;
}
