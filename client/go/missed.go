package quorate

// Reports that are remembered. An older one may be passed on twice.
const rememberedReports = 64

// Passes on to a consumer's caller which records it has missed, each of them once.
type missedRecords struct {
	// nil: the caller does not want to know.
	report func(Missed)
	// Passed on already, in order. Claims repeat them, with whatever is trimmed later, until something is acknowledged.
	counted []Missed
}

func (m Missed) hasNoHoles() bool { return m.Records == m.To-m.From }

// Notes what the answer to a claim reports. nil: nothing.
func (m *missedRecords) claimed(all *Missed) {
	counted := m.counted
	if m.counted = nil; all == nil {
		return
	}
	m.counted = []Missed{*all}
	news := *all
	for _, old := range counted {
		within := all.From <= old.From && old.To <= all.To
		// Otherwise the old records may be in a hole of the new report.
		if within && (all.hasNoHoles() || old.From == all.From) {
			news.Records -= min(old.Records, news.Records)
			if old.From == news.From && old.hasNoHoles() {
				news.From = old.To
			}
		}
	}
	m.passOn(news)
}

// Notes records of an ordered cursor that were trimmed after they were claimed.
func (m *missedRecords) skipped(gone Offsets) {
	news := Missed{gone, gone.To - gone.From}
	m.counted = append(m.counted[max(len(m.counted)+1-rememberedReports, 0):], news)
	m.passOn(news)
}

func (m *missedRecords) passOn(news Missed) {
	if news.Records > 0 && m.report != nil {
		m.report(news)
	}
}
