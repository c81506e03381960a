/**
 * `explain` detects until when a program sleeps, whichever system call the program uses. If it missed a timer, virtual
 * time would jump past that timer.
 */
import { describe, expect, onTestFinished, test } from 'vitest';
import { machineMs } from '../../../src/common/runtime/system.ts';
import { canSeeThreads, Threads, UNSEEN_TIMER_MS } from '../../../src/workbench/hosts/linux-idle.ts';
import { until } from '../../support/eventually.ts';
import { Program } from '../../support/process/program.ts';

/** This is longer than any test, so no timer fires. */
const SECONDS = 1000;
const PRELUDE = `import ctypes, os, select, signal, time
libc, S = ctypes.CDLL(None), ${SECONDS}
longs = lambda *numbers: (ctypes.c_long * len(numbers))(*map(int, numbers))
`;
const isIntel = process.arch === 'x64';
const futex = (operation: number, time: string) =>
  `libc.syscall(${isIntel ? 202 : 98}, longs(0), ${operation}, 0, longs(${time}, 0), None, -1)`;

/** Runs a line of Python. Returns the detected wake-up time, and two times between which the program fell asleep. */
async function sleeping(line: string) {
  const fromMs = machineMs();
  const program = new Program('python3', ['-c', `${PRELUDE}print('ready', flush=True)\n${line}`], {
    stdin: 'pipe',
  });
  onTestFinished(() => program.signal('SIGKILL'));
  await program.says('ready');
  const threads = new Threads(String(program.pid));
  const untilMs = await until(() => threads.sleepsUntilMs());
  return { fromMs, untilMs, toMs: machineMs() };
}

describe.runIf(canSeeThreads)('a program', () => {
  test.each([
    ['nanosleep', 'libc.nanosleep(longs(S, 0), None)'],
    ['clock_nanosleep until a moment', 'libc.clock_nanosleep(1, 1, longs(time.monotonic() + S, 0), None)'],
    ['clock_nanosleep until a time of day', 'libc.clock_nanosleep(0, 1, longs(time.time() + S, 0), None)'],
    ['pselect', 'select.select([], [], [], S)'],
    ...(isIntel
      ? [['select, in microseconds', 'libc.syscall(23, 0, None, None, None, longs(0, S * 1e6))']]
      : []),
    ['poll', 'select.poll().poll(S * 1000)'],
    ['epoll', 'select.epoll().poll(S)'],
    ['sigtimedwait', 'signal.sigtimedwait([signal.SIGUSR1], S)'],
    ['a futex for a length of time, as on musl', futex(0, 'S')],
    ['a futex until a moment', futex(9, 'time.monotonic() + S')],
    ['a futex until a time of day', futex(0x109, 'time.time() + S')],
    [
      'a timerfd, as with Asio',
      'fd = libc.timerfd_create(1, 0); libc.timerfd_settime(fd, 0, longs(0, 0, S, 0), None); select.select([fd], [], [])',
    ],
    ['a child process', 'os.wait() if os.fork() else select.select([0], [], [], S)'],
  ])('that sleeps in %s has its wake-up time detected to within two seconds', async (_, line) => {
    const { fromMs, untilMs, toMs } = await sleeping(line);
    expect(untilMs).toBeGreaterThan(fromMs + (SECONDS - 2) * 1000);
    expect(untilMs).toBeLessThan(toMs + (SECONDS + 1) * 1000);
  });

  test.each([
    ['an alarm that it catches', 'signal.signal(signal.SIGALRM, print); signal.alarm(S); input()'],
    [
      'an alarm that it blocks',
      'signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGALRM]); signal.alarm(S); input()',
    ],
    ['an alarm in sigwait', 'signal.alarm(S); signal.sigwait([signal.SIGALRM])'],
    ['a clock that we do not read', 'libc.clock_nanosleep(11, 1, longs(time.time() + S, 0), None)'],
    ['a file other than stdin', 'os.read(os.pipe()[0], 1)'],
  ])(
    'that waits for %s is assumed to wake up soon, because its wake-up time cannot be read',
    async (_, line) => {
      const { untilMs, toMs } = await sleeping(line);
      expect(untilMs).toBeLessThanOrEqual(toMs + UNSEEN_TIMER_MS);
    },
  );

  // The threads of any process exit one by one, so every launcher is in this state briefly when its child ends.
  test('is busy while a thread of its child works, although the main thread of that child has exited', async () => {
    const script = `${PRELUDE}import threading
parent = os.getpid()
def work():
    while open(f'/proc/{os.getpid()}/stat').read().split()[2] != 'Z': time.sleep(0.01)
    print('ready', flush=True)
    while os.getppid() == parent: pass
    os._exit(0)
if os.fork(): os.wait()
else: threading.Thread(target=work).start(); libc.syscall(${isIntel ? 60 : 93}, 0)`;
    const program = new Program('python3', ['-c', script]);
    onTestFinished(() => program.signal('SIGKILL'));
    await program.says('ready');
    const threads = new Threads(String(program.pid));
    expect([1, 2, 3].map(() => threads.sleepsUntilMs())).toEqual([undefined, undefined, undefined]);
  });

  test.each([
    ['alone', 'input()'],
    ['with a child that has ended', 'input() if os.fork() else os._exit(0)'],
  ])('that blocks on stdin, %s, is detected as having no timer', async (_, line) => {
    expect((await sleeping(line)).untilMs).toBe(Infinity);
  });
});
