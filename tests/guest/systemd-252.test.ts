/** Runs a node under systemd 252. */
import { testSystemd } from './scenario.ts';

testSystemd('bookworm');
