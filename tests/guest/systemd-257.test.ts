/** Runs a node under systemd 257. */
import { testSystemd } from './scenario.ts';

testSystemd('trixie');
