/** Runs the conformance suite for containers on cgroup v2. */
import { testConformance } from './support/conformance.ts';

testConformance('driver-oci');
