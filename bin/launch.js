/**
 * Runs a program from dist/, and maps its stack traces to lines of the TypeScript sources.
 *
 * `--enable-source-maps` would do the same, but it reads the source map at every start, which takes 5 ms or more. This
 * file reads the map only when a stack trace is needed. Worker threads get the same treatment, because they run the
 * same launcher.
 */
const { existsSync, readFileSync } = require('node:fs');
const { SourceMap } = require('node:module');
const path = require('node:path');

/** @param {string} name */
module.exports = (name) => {
  const program = path.join(__dirname, '../dist', `${name}.cjs`);
  if (existsSync(program)) {
    mapStackTraces(program);
    require(program);
  } else {
    const directory = path.join(__dirname, '..');
    // An installed package cannot build itself.
    const toDo = existsSync(path.join(directory, 'src/build'))
      ? `run \`npm ci && npm run build\` in ${directory}`
      : 'install the package again with `--ignore-scripts=false`';
    console.error(`${name} is not built: ${toDo}`);
    process.exitCode = 1;
  }
};

/** @param {string} program */
function mapStackTraces(program) {
  /** @type {SourceMap | undefined} */
  let map;

  /**
   * @param {NodeJS.CallSite} site
   * @param {string} text the stack frame as V8 formats it
   */
  const mapped = (site, text) => {
    if (site.getFileName() !== program) return text;
    const [line, column] = [site.getLineNumber() ?? 0, site.getColumnNumber() ?? 0];
    map ??= new SourceMap(JSON.parse(readFileSync(`${program}.map`, 'utf8')));
    const origin = map.findOrigin(line, column);
    if (!('fileName' in origin)) return text;
    const file = path.join(path.dirname(program), origin.fileName);
    return text.replace(
      `${program}:${line}:${column}`,
      () => `${file}:${origin.lineNumber}:${origin.columnNumber}`,
    );
  };

  Error.prepareStackTrace = (error, sites) => {
    let frames = sites.map(String);
    try {
      frames = sites.map((site, i) => mapped(site, frames[i] ?? ''));
    } catch {
      // If the source map cannot be read, keep the line numbers of the bundle.
    }
    return [String(error), ...frames].join('\n    at ');
  };
}
