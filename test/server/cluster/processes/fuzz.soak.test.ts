import './fuzz.slow.test.ts';
