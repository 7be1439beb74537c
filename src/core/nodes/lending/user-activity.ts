/**
 * Detects whether a person is using the machine, from input device counters, terminals and remote
 * desktops.
 */
import type { KernelFiles } from '../../../lib/linux/kernel-files.ts';
import type { Clock } from '../../../lib/ports/clock.ts';
import type { Presence } from '../inventory/ports.ts';

/** Virtual consoles. A real machine has them even without a screen, unlike a container. */
const consoles = Array.from({ length: 12 }, (_, index) => `tty${index + 1}`);
/** Drivers of laptop keyboards and touchpads on an I2C bus. */
const i2cDrivers = ['i2c_hid', 'i2c_hid_acpi', 'i2c_hid_of'];

export interface InputPresenceDeps {
  readonly files: KernelFiles;
  readonly clock: Clock;
  /**
   * Returns the terminals that Muster opened, such as `pts/5`. Attaching to a task is not user
   * activity.
   */
  ownTerminals(): ReadonlySet<string>;
}

/**
 * Detects keyboard and mouse activity without a desktop session or privileges, and without reading
 * the input itself. It uses the kernel's interrupt and USB request counters, and the access times
 * of terminals. (The timestamps of `/dev/input/event*` do not change with use.)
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
    const { names, hasUnobservable } = await this.#usbDevices();
    const [counts, terminals, isRemote] = await Promise.all([
      this.#inputCounts(names),
      this.#terminals(),
      this.#hasRemoteDesktop(),
    ]);
    const before = this.#counts;
    this.#counts = counts;
    const isNew = ([name, count]: [string, number]) => before?.get(name) !== count;
    const isUsed = before !== null && [...counts].some(isNew);
    // Assume that an input device whose activity cannot be observed is in use, so that the idle
    // time starts only when it disconnects.
    if (isUsed || isRemote || hasUnobservable) this.#usedAtMs = clock.now();
    if (hasUnobservable) return undefined;
    // A container sees only its own pseudo-terminals, so it cannot detect users of the host.
    if (counts.size === 0 && !isRemote && !terminals.some(({ name }) => name.startsWith('tty')))
      return undefined;
    // Remember the time of the last use, because a terminal's timestamp disappears when it is
    // closed.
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
   * Returns the USB devices whose traffic indicates user input. Bluetooth devices are observed
   * through their adapter, unless the adapter is not on USB.
   */
  async #usbDevices(): Promise<{ names: ReadonlySet<string>; hasUnobservable: boolean }> {
    const { files } = this.#deps;
    const inputs = parseInputDevices((await files.read('proc/bus/input/devices')) ?? '');
    const names = new Set([...inputs.usb, ...(await this.#keyboardsAndMice())]);
    if (!inputs.hasUnidentified) return { names, hasUnobservable: false };
    const directory = 'sys/class/bluetooth';
    const adapters = await Promise.all(
      (await files.list(directory)).map(async (name) =>
        usbDeviceOf((await files.realPath(`${directory}/${name}`)) ?? ''),
      ),
    );
    const found = adapters.filter((device) => device !== undefined);
    return { names: new Set([...names, ...found]), hasUnobservable: found.length === 0 };
  }

  async #hasRemoteDesktop(): Promise<boolean> {
    const read = (file: string) => this.#deps.files.read(`proc/net/${file}`);
    const connections = await Promise.all(['tcp', 'tcp6'].map(read));
    return connections.some((text) => hasRemoteDesktop(text ?? ''));
  }

  /**
   * Finds USB keyboards and mice by their descriptors, even if the kernel's input list is
   * unreadable.
   */
  async #keyboardsAndMice(): Promise<readonly string[]> {
    const { files } = this.#deps;
    const directory = 'sys/bus/usb/devices';
    const interfaces = (await files.list(directory)).filter((name) => name.includes(':'));
    const found = await Promise.all(
      interfaces.map(async (name) => {
        const read = async (file: string) => (await files.read(`${directory}/${file}`))?.trim();
        // Accept only HID devices (class 3) with protocol 1 (keyboard) or 2 (mouse). Other HID
        // devices, such as a UPS, do not indicate a user.
        if ((await read(`${name}/bInterfaceClass`)) !== '03') return [];
        const protocol = await read(`${name}/bInterfaceProtocol`);
        if (protocol !== '01' && protocol !== '02') return [];
        return name.split(':', 1);
      }),
    );
    return found.flat();
  }

  /** Returns the time at which each terminal was last read, in Unix ms. */
  async #terminals(): Promise<readonly { readonly name: string; readonly usedAtMs: number }[]> {
    const { files, ownTerminals } = this.#deps;
    const excluded = ownTerminals();
    const others = (await files.list('dev/pts')).filter((name) => /^\d+$/.test(name));
    const names = [...consoles, ...others.map((name) => `pts/${name}`)];
    const found = await Promise.all(
      names
        .filter((name) => !excluded.has(name))
        .map(async (name) => ({ name, usedAtMs: await files.readAtMs(`dev/${name}`) })),
    );
    return found.flatMap(({ name, usedAtMs }) =>
      usedAtMs === undefined ? [] : [{ name, usedAtMs }],
    );
  }
}

/** Handlers of pointing devices, tablets, game controllers and full keyboards. */
const humanInputHandler = /\b(mouse\d+|js\d+|sysrq)\b/;
/** Matches the USB device closest to an input: `1-2.4` in `…/usb1/1-2/1-2.4/1-2.4:1.0/…`. */
const usbDevice = /.*\/(\d+-[\d.]+):\d+\.\d+(?:\/|$)/;
const bluetoothBus = '0005';

/** Where the activity of input devices can be observed. */
interface InputDevices {
  /** The USB devices that the input devices are attached to. For Bluetooth, this is the adapter. */
  readonly usb: ReadonlySet<string>;
  /** True if a device uses an unidentified Bluetooth adapter or has no sysfs path. */
  readonly hasUnidentified: boolean;
}

/** Parses `/proc/bus/input/devices`. */
function parseInputDevices(text: string): InputDevices {
  const usb = new Set<string>();
  let hasUnidentified = false;
  for (const block of text.split(/\n\s*\n/)) {
    if (!humanInputHandler.test(/^H: Handlers=(.*)$/m.exec(block)?.[1] ?? '')) continue;
    const path = /^S: Sysfs=(.*)$/m.exec(block)?.[1];
    const device = usbDeviceOf(path ?? '');
    if (device !== undefined) usb.add(device);
    else if (path === undefined || block.includes(`Bus=${bluetoothBus}`)) hasUnidentified = true;
  }
  return { usb, hasUnidentified };
}

/** Returns the USB device that a sysfs path belongs to. */
function usbDeviceOf(path: string): string | undefined {
  return usbDevice.exec(path)?.[1];
}

/** Ports of RDP, VNC and game streaming. */
const isRemoteDesktop = (port: number) =>
  port === 3389 || (port >= 5900 && port < 6000) || [47_984, 47_989, 48_010].includes(port);
const established = '01';

/** Returns true if `/proc/net/tcp` or `tcp6` shows an established remote desktop connection. */
function hasRemoteDesktop(connections: string): boolean {
  return connections.split('\n').some((line) => {
    const [, port, state] = /^\s*\d+: [\dA-F]+:([\dA-F]{4}) \S+ ([\dA-F]{2}) /.exec(line) ?? [];
    return state === established && isRemoteDesktop(Number.parseInt(port ?? '', 16));
  });
}

/**
 * Returns the interrupt counts of keyboards, mice and touchpads from `/proc/interrupts`.
 * @param names Device names to include in addition to the PS/2 controller.
 */
function inputInterrupts(text: string, names: readonly string[]): ReadonlyMap<string, number> {
  const deviceNames = ['i8042', ...names];
  const counts = new Map<string, number>();
  for (const line of text.split('\n')) {
    const [, number, columns = ''] = /^\s*(\d+):((?:\s+\d+)+)\s/.exec(line) ?? [];
    if (number === undefined || !deviceNames.some((name) => line.includes(name))) continue;
    const counted = columns.trim().split(/\s+/).map(Number);
    counts.set(
      `interrupt ${number}`,
      counted.reduce((sum, count) => sum + count, 0),
    );
  }
  return counts;
}
