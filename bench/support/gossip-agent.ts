/**
 * Runs a Muster gossip node until it is killed. Arguments: name and address. Each line of input is an
 * address to join. The first line of output is `ready`, and each further line is `EVENT MEMBER`.
 */
import { createInterface } from 'node:readline';
import { startNode } from '../../src/cluster/membership/gossip/testing.ts';

const [name = '', host = ''] = process.argv.slice(2);
let isReady = false;
const node = await startNode({
  name,
  host,
  on: {
    member(change, member) {
      if (isReady && (change === 'join' || change === 'failed'))
        console.log(`member-${change} ${member.name}`);
    },
  },
});
isReady = true;
console.log('ready');
for await (const address of createInterface({ input: process.stdin })) await node.join([address]);
