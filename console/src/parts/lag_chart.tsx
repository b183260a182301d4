// Charts of lag and throughput over the last hour.

import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import type { ActivitySample, LagSample } from "../api/proto.ts";
import { clock, count, duration, perSecond, zone } from "../lib/format.ts";
import { usePreferences } from "../lib/settings.ts";

const HEIGHT = 140;

/** Distances between ticks that give round labels. */
const BYTE_STEPS = Array.from({ length: 45 }, (_, power) => 2 ** power);
const SECOND_STEPS = [
  1,
  2,
  5,
  10,
  30,
  60,
  120,
  300,
  600,
  1_200,
  3_600,
  7_200,
  21_600,
  ...BYTE_STEPS.map((days) => days * 86_400),
];
const WHOLE_STEPS = Array.from({ length: 19 }, (_, power) => [1, 2, 5].map((step) => step * 10 ** power)).flat();

function colour(name: string): string {
  return getComputedStyle(document.documentElement).getPropertyValue(name).trim();
}

interface Line {
  title: string;
  values: number[];
  steps?: number[];
  written: (value: number) => string;
}

function draw(place: HTMLElement, times: number[], line: Line): uPlot {
  const axis = { stroke: colour("--soft"), grid: { stroke: colour("--line"), width: 1 }, ticks: { show: false } };
  const options: uPlot.Options = {
    width: place.clientWidth,
    height: HEIGHT,
    padding: [10, 30, 0, 0],
    cursor: { sync: { key: "lag" }, drag: { x: false, y: false }, points: { size: 6 } },
    legend: { show: false },
    scales: { y: { range: (_, __, most) => [0, Math.max(1, most * 1.1)] } },
    axes: [
      {
        ...axis,
        values: (_, splits) => splits.map((at) => clock(new Date(at * 1_000))),
        space: 64,
        incrs: SECOND_STEPS,
        size: 30,
      },
      {
        ...axis,
        size: 80,
        space: 24,
        incrs: line.steps ?? WHOLE_STEPS,
        values: (_, splits) => splits.map(line.written),
      },
    ],
    series: [{}, { stroke: colour("--accent"), fill: colour("--accent-soft"), width: 1.5, points: { show: false } }],
  };
  return new uPlot(options, [times, line.values], place);
}

function Chart({ times, line }: { times: number[]; line: Line }) {
  const place = useRef<HTMLDivElement>(null);
  const chart = useRef<uPlot | undefined>(undefined);
  const { theme, zone: chosenZone } = usePreferences();
  useEffect(() => {
    const element = place.current;
    if (!element) return;
    const begin = (): void => {
      chart.current?.destroy();
      chart.current = draw(element, times, line);
    };
    begin();
    const size = new ResizeObserver(() => chart.current?.setSize({ width: element.clientWidth, height: HEIGHT }));
    size.observe(element);
    const scheme = matchMedia("(prefers-color-scheme: dark)");
    scheme.addEventListener("change", begin);
    return () => {
      size.disconnect();
      scheme.removeEventListener("change", begin);
      chart.current?.destroy();
    };
  }, [theme, chosenZone]);
  useEffect(() => chart.current?.setData([times, line.values]), [times.at(-1), times.length]);
  const now = line.values.at(-1) ?? 0;
  return (
    <figure>
      <figcaption>
        {line.title} <small>{zone(Date.now())}</small>
      </figcaption>
      <div ref={place} role="img" aria-label={`${line.title} over the last hour; now ${line.written(now)}`} />
    </figure>
  );
}

export function LagChart({ samples }: { samples: LagSample[] }) {
  const times = samples.map(({ timestampMs }) => Number(timestampMs) / 1_000);
  const seconds = samples.map((sample) => sample.seconds);
  const records = samples.map((sample) => Number(sample.records));
  return (
    <>
      <Chart times={times} line={{ title: "Time lag", values: seconds, written: duration, steps: SECOND_STEPS }} />
      <Chart
        times={times}
        line={{ title: "Lag in records", values: records, written: (value) => count(Math.round(value)) }}
      />
    </>
  );
}

export function ActivityCharts({ samples }: { samples: ActivitySample[] }) {
  const times = samples.map(({ timestampMs }) => Number(timestampMs) / 1_000);
  const byteRate = (value: number): string => perSecond(value, "bytes").replace(".0 ", " ");
  const lines: Line[] = [
    {
      title: "Bytes produced",
      values: samples.map((sample) => sample.bytesInPerSecond),
      written: byteRate,
      steps: BYTE_STEPS,
    },
    {
      title: "Bytes consumed",
      values: samples.map((sample) => sample.bytesOutPerSecond),
      written: byteRate,
      steps: BYTE_STEPS,
    },
    {
      title: "Records produced",
      values: samples.map((sample) => sample.recordsInPerSecond),
      written: (value) => perSecond(value, "records"),
    },
    {
      title: "Lag of all groups, in records",
      values: samples.map((sample) => Number(sample.lagRecords)),
      written: (value) => (Number.isInteger(value) ? count(value) : ""),
    },
  ];
  return (
    <>
      {lines.map((line) => (
        <Chart key={line.title} times={times} line={line} />
      ))}
    </>
  );
}
