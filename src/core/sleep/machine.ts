/** Sends Wake-on-LAN packets to other machines. */

import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { networkInterfaces } from 'node:os';
import { type WakeInterface, wakeInterfacesMax } from './model/link-messages.ts';
import { broadcastAddress, magicPacket, wakeDestinations, wakePort } from './model/wake-on-lan.ts';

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
