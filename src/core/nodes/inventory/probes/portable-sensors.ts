/** Reads the power state, available memory and user activity on Windows and macOS. */

import { dlopen } from 'bun:ffi';
import { freemem } from 'node:os';
import type { PortableSystem } from '../../../../lib/operating-system.ts';
import { runProgram, userEnvironment } from '../../../../lib/system/programs.ts';
import {
  parseIoregIdleMs,
  parsePmset,
  parseVmStat,
  parseWindowsPower,
} from '../model/portable-state.ts';
import type { PowerState } from '../model/sensors.ts';
import type { Presence } from '../ports.ts';

const commandTimeoutMs = 5000;

export interface PortableSensors extends Presence {
  power(): Promise<PowerState>;
  availableMemoryBytes(): Promise<number>;
}

export function portableSensors(system: PortableSystem): PortableSensors {
  return system === 'windows' ? windowsSensors() : macSensors;
}

function windowsSensors(): PortableSensors {
  const kernel = dlopen('kernel32.dll', {
    GetSystemPowerStatus: { args: ['ptr'], returns: 'int' },
    GetTickCount: { args: [], returns: 'int' },
    ProcessIdToSessionId: { args: ['int', 'ptr'], returns: 'int' },
    WTSGetActiveConsoleSessionId: { args: [], returns: 'int' },
  }).symbols;
  const user = dlopen('user32.dll', {
    GetLastInputInfo: { args: ['ptr'], returns: 'int' },
  }).symbols;
  return {
    async power() {
      const status = new Uint8Array(12);
      return kernel.GetSystemPowerStatus(status) === 0 ? {} : parseWindowsPower(status);
    },
    availableMemoryBytes: async () => freemem(),
    async idleMs() {
      // Windows reports only the input of this process's session, so the idle time is known only if
      // that is the console session.
      const session = new Int32Array(1);
      kernel.ProcessIdToSessionId(process.pid, session);
      if (session[0] !== kernel.WTSGetActiveConsoleSessionId()) return undefined;
      // LASTINPUTINFO: its own size, and a tick count that wraps around at 32 bits.
      const input = Int32Array.of(8, 0);
      if (user.GetLastInputInfo(input) === 0) return undefined;
      return (kernel.GetTickCount() - (input[1] ?? 0)) >>> 0;
    },
  };
}

const macSensors: PortableSensors = {
  power: async () => parsePmset(await outputOf('/usr/bin/pmset', '-g', 'batt')),
  availableMemoryBytes: async () => parseVmStat(await outputOf('/usr/bin/vm_stat')) ?? freemem(),
  idleMs: async () =>
    parseIoregIdleMs(await outputOf('/usr/sbin/ioreg', '-r', '-c', 'IOHIDSystem', '-d', '1')),
};

/** Resolves with an empty string if the program fails. */
function outputOf(program: string, ...args: string[]): Promise<string> {
  return runProgram(program, args, { env: userEnvironment(), timeoutMs: commandTimeoutMs }).catch(
    () => '',
  );
}
