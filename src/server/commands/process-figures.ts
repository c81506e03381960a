/**
 * Collects the metrics about the process: version, processor time, memory, start time and file descriptors.
 *
 * The `process_*` metrics have the standard names that Prometheus client libraries use.
 */
import { wallClockMs } from '../../common/runtime/system.ts';
import { type Figure, labelsText } from '../http/metrics.ts';
import { version } from '../../common/cli/version.ts';
import { fileDescriptors } from './file-limit.ts';

const startedSeconds = wallClockMs() / 1000 - process.uptime();

export function processFigures(): Figure[] {
  const { user, system } = process.cpuUsage();
  return [
    {
      name: 'build_info',
      help: 'Always 1; the labels give the versions of g-counter and Node.js.',
      value: new Map([[labelsText({ version, node_version: process.version }), 1]]),
    },
    {
      name: 'process_cpu_seconds_total',
      type: 'counter',
      help: 'User and system CPU time spent.',
      value: (user + system) / 1e6,
    },
    {
      name: 'process_resident_memory_bytes',
      help: 'Resident memory.',
      value: process.memoryUsage.rss(),
    },
    {
      name: 'process_start_time_seconds',
      help: 'Start time of the process, in seconds since 1970.',
      value: startedSeconds,
    },
    ...descriptorFigures(),
  ];
}

function descriptorFigures(): Figure[] {
  const descriptors = fileDescriptors();
  if (descriptors === undefined) return [];
  const { open, granted } = descriptors;
  const max = { name: 'process_max_fds', help: 'Maximum number of open file descriptors.', value: granted };
  return [
    { name: 'process_open_fds', help: 'Number of open file descriptors.', value: open },
    ...(granted === Infinity ? [] : [max]),
  ];
}
