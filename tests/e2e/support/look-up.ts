/** Helper program that prints the addresses of the hosts that respond to an mDNS name. */
import { lookUpHost } from '../../../src/apps/gateway/mdns-lookup.ts';
import { createSystemClock } from '../../../src/lib/system/clock.ts';

const addresses = await lookUpHost(process.argv[2] ?? '', createSystemClock());
process.stdout.write(`${addresses.join(' ')}\n`, () => process.exit());
