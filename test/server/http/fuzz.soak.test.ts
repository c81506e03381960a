import './fuzz.api.slow.test.ts';
