/** Suspends this machine, and sends Wake-on-LAN packets to others. */

import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { networkInterfaces } from 'node:os';
import { MusterError } from '../lib/errors.ts';
import { describeFailure, runProgram, userEnvironment } from '../lib/system/programs.ts';
import { type WakeInterface, wakeInterfacesMax } from './model/link-messages.ts';
import { broadcastAddress, magicPacket, wakeDestinations, wakePort } from './model/wake-on-lan.ts';

/**
 * The timeout of the suspend command, during which the node has no control link. Time asleep does not
 * count.
 */
const suspendCommandMsMax = 300_000;

/** Runs the `worker.suspend_command` setting, and waits for it. Rejects with UNAVAILABLE. */
export async function runSuspendCommand([program = '', ...args]: readonly string[]): Promise<void> {
  try {
    await runProgram(program, args, {
      env: userEnvironment(),
      timeoutMs: suspendCommandMsMax,
    });
  } catch (error) {
    throw new MusterError('UNAVAILABLE', 'the suspend command failed', {
      details: describeFailure(error).slice(0, 512),
      suggestion: 'check the setting worker.suspend_command',
    });
  }
}

export function wakeInterfaces(): readonly WakeInterface[] {
  return Object.values(networkInterfaces())
    .flatMap((addresses = []) => addresses)
    .map(({ mac, cidr }) => ({
      mac: Number.parseInt(mac.replaceAll(':', ''), 16),
      cidr: cidr ?? '',
    }))
    .filter(({ mac, cidr }) => mac > 0 && broadcastAddress(cidr) !== undefined)
    .slice(0, wakeInterfacesMax);
}

export async function wake({ mac, cidr }: WakeInterface): Promise<void> {
  const ownCidrs = wakeInterfaces().map((own) => own.cidr);
  await Promise.all(wakeDestinations(cidr, ownCidrs).map((to) => sendMagicPacket(mac, to)));
}

async function sendMagicPacket(mac: number, broadcast: string): Promise<void> {
  const socket = createSocket('udp4').bind();
  try {
    await once(socket, 'listening');
    socket.setBroadcast(true);
    await new Promise<void>((resolve, reject) => {
      socket.send(magicPacket(mac), wakePort, broadcast, (error) =>
        error ? reject(error) : resolve(),
      );
    });
  } finally {
    socket.close();
  }
}
