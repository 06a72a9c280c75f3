// The charts of lag: over time, and by partition.

import { age, count, fill, h } from './elements.js';

const CHART = { width: 120, height: 30, bars: 40, samples: 100 };

function svg(tag, attributes, ...children) {
  const element = document.createElementNS('http://www.w3.org/2000/svg', tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return fill(element, children);
}

const chart = (label, ...shapes) =>
  svg('svg', { class: 'chart', role: 'img', viewBox: `0 0 ${CHART.width} ${CHART.height}`, preserveAspectRatio: 'none' }, svg('title', {}, label), shapes);

/** The lag of each consumer since the view was opened. The cluster keeps no history of it. */
export class LagHistory {
  #samples = new Map();

  /** `lags` are [name, lag]. Consumers that it lacks are forgotten. */
  add(lags) {
    const longer = ([name, lag]) => [name, [...(this.#samples.get(name) ?? []), { at: Date.now(), lag }].slice(-CHART.samples)];
    this.#samples = new Map(lags.map(longer));
  }

  chart(name) {
    const samples = this.#samples.get(name);
    const first = samples[0];
    const last = samples.at(-1);
    const highest = Math.max(...samples.map(({ lag }) => lag));
    const y = ({ lag }) => CHART.height * (1 - lag / (highest || 1));
    const x = ({ at }) => CHART.width * (at - first.at) / (last.at - first.at || 1);
    const points = [...samples.map(sample => `${x(sample)},${y(sample)}`), `${CHART.width},${y(last)}`].join(' ');
    const change = (last.lag - first.lag).toLocaleString('en', { signDisplay: 'exceptZero' });
    return [
      chart(`The lag went from ${count(first.lag)} to ${count(last.lag)}, and was at most ${count(highest)}`,
        svg('polygon', { class: 'area', points: `0,${CHART.height} ${points} ${CHART.width},${CHART.height}` }),
        svg('polyline', { class: 'line', points })),
      h('small', null, samples.length > 1 ? `${change === '0' ? '±0' : change} in ${age(first.at)}` : 'measuring'),
    ];
  }
}

const worstOf = partitions => partitions.reduce((worst, partition) => (partition.lag > worst.lag ? partition : worst));

/** A bar for each partition, or for the worst of several neighbours. One that is not counted leaves a gap. */
export function partitionBars(partitions, all) {
  const perBar = Math.ceil(all / CHART.bars);
  const step = CHART.width / Math.ceil(all / perBar);
  const worst = worstOf(partitions);
  const label = ({ partition, lag }) => `${count(lag)} in partition ${partition}`;
  const slots = [];
  for (const one of partitions) (slots[Math.floor(one.partition / perBar)] ??= []).push(one);
  const bars = slots.map(worstOf).map((one, slot) => {
    const height = one.lag && Math.max(CHART.height * one.lag / worst.lag, 1);
    const column = { x: slot * step, width: step - 1 };
    return svg('g', {}, svg('title', {}, label(one)),
      svg('rect', { class: 'track', ...column, height: CHART.height }),
      svg('rect', { class: 'bar', ...column, y: CHART.height - height, height }));
  });
  return [chart('The lag of each partition', bars), worst.lag > 0 && h('small', null, label(worst))];
}
