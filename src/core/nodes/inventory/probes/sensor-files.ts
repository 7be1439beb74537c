/** Reads temperature sensors and power supplies from sysfs, or the battery status from Termux. */

import type { KernelFiles } from '../../../../lib/linux/kernel-files.ts';
import { runProgram, userEnvironment } from '../../../../lib/system/programs.ts';
import {
  hottestOf,
  type PowerState,
  type PowerSupply,
  parseTermuxBattery,
  powerOf,
  type TemperatureSensor,
} from '../model/sensors.ts';

const termuxTimeoutMs = 5000;
/**
 * Reading such a sensor sends a command to the drive, which can keep it from spinning down or saving
 * power.
 */
const driveSensor = /^(drivetemp|nvme)/;

/** The name and sysfs path of a temperature sensor. */
interface SensorFile {
  readonly name: string;
  readonly path: string;
}

/** The host's temperature sensors, batteries and mains adapters. */
export class SensorFiles {
  readonly #files: KernelFiles;
  readonly #isTermux: boolean;
  #temperatures: readonly SensorFile[] = [];
  #supplies: readonly string[] = [];

  constructor(files: KernelFiles, isTermux: boolean) {
    this.#files = files;
    this.#isTermux = isTermux;
  }

  /** Discovers the available sensors. */
  async start(): Promise<void> {
    const sensors = [...(await this.#thermalZones()), ...(await this.#hwmons())];
    this.#temperatures = sensors.filter(({ name }) => !driveSensor.test(name));
    // Android can list the supplies without letting an app read them.
    const names = await this.#files.list('sys/class/power_supply');
    const supplies = await Promise.all(names.map((name) => this.#supply(name)));
    const isDenied = this.#isTermux && powerOf(supplies).battery === undefined;
    this.#supplies = isDenied ? [] : names;
  }

  /** Returns the temperature in °C, or undefined if there is no sensor. */
  async temperature(): Promise<number | undefined> {
    const sensors = await Promise.all(
      this.#temperatures.map(async ({ name, path }): Promise<TemperatureSensor> => {
        return { name, text: (await this.#files.read(path)) ?? '' };
      }),
    );
    return hottestOf(sensors);
  }

  /**
   * Polling interval for `power`. Reading a battery is slow, and on a phone it spawns a process.
   */
  get powerMs(): number {
    return this.#supplies.length > 0 ? 9500 : 55_000;
  }

  async power(): Promise<PowerState> {
    if (this.#supplies.length > 0) {
      return powerOf(await Promise.all(this.#supplies.map((name) => this.#supply(name))));
    }
    return this.#isTermux ? this.#termuxBattery() : {};
  }

  async #termuxBattery(): Promise<PowerState> {
    try {
      const stdout = await runProgram('termux-battery-status', [], {
        env: userEnvironment(),
        timeoutMs: termuxTimeoutMs,
      });
      return parseTermuxBattery(stdout);
    } catch {
      return {};
    }
  }

  async #supply(name: string): Promise<PowerSupply> {
    const read = (file: string) => this.#files.read(`sys/class/power_supply/${name}/${file}`);
    const [type = '', capacity, status, online, scope, present, energy, charge] = await Promise.all(
      [
        ...['type', 'capacity', 'status', 'online', 'scope', 'present'],
        ...['energy_full', 'charge_full'],
      ].map(read),
    );
    const full = energy ?? charge;
    return {
      type,
      ...(capacity === undefined ? {} : { capacity }),
      ...(status === undefined ? {} : { status }),
      ...(online === undefined ? {} : { online }),
      ...(scope === undefined ? {} : { scope }),
      ...(present === undefined ? {} : { present }),
      ...(full === undefined ? {} : { full }),
    };
  }

  async #thermalZones(): Promise<SensorFile[]> {
    const directory = 'sys/class/thermal';
    const zones = (await this.#files.list(directory)).filter((name) =>
      /^thermal_zone\d+$/.test(name),
    );
    return Promise.all(
      zones.map(async (zone) => {
        const type = await this.#files.read(`${directory}/${zone}/type`);
        return { name: type?.trim() ?? zone, path: `${directory}/${zone}/temp` };
      }),
    );
  }

  async #hwmons(): Promise<SensorFile[]> {
    const directory = 'sys/class/hwmon';
    const chips = await this.#files.list(directory);
    const found = await Promise.all(
      chips.map(async (chip) => {
        const name = (await this.#files.read(`${directory}/${chip}/name`))?.trim() ?? chip;
        const inputs = (await this.#files.list(`${directory}/${chip}`)).filter((file) =>
          /^temp\d+_input$/.test(file),
        );
        const labels = await Promise.all(
          inputs.map((input) =>
            this.#files.read(`${directory}/${chip}/${input.replace('_input', '_label')}`),
          ),
        );
        const is = (index: number, label: string) => labels[index]?.trim() === label;
        // On some AMD CPUs, Tctl is up to 27 °C above the real temperature (Tdie), for fan control.
        const isOffsetTctl = (index: number) =>
          is(index, 'Tctl') && labels.some((_, other) => is(other, 'Tdie'));
        return inputs
          .filter((_, index) => !isOffsetTctl(index))
          .map((input) => ({ name, path: `${directory}/${chip}/${input}` }));
      }),
    );
    return found.flat();
  }
}
