package document

import (
	"errors"
	"testing"
	"time"
)

func TestUpdatePreservesCommentsAndUnchangedFields(t *testing.T) {
	type pool struct{ Size int }
	type settings struct {
		Limit int
		Note  string `json:"note,omitempty" toml:"note,omitempty"`
		Wait  time.Duration
		Tags  []string
		DB    pool
		Pools []pool
	}
	limit := func(s *settings) { s.Limit += 50 }
	size := func(s *settings) { s.DB.Size = 9 }
	tag := func(s *settings) { s.Tags = append([]string{"x"}, s.Tags...) }
	note := func(s *settings) { s.Note = "" }
	for _, c := range []struct {
		format     Format
		change     func(*settings)
		text, want string
	}{
		{YAML, limit, "---\non: false\n\nlimit:  5  # c\nv: 1.10\nm: 0640", "---\non: false\n\nlimit:  55  # c\nv: 1.10\nm: 0640"},
		{YAML, limit, "# c\nv: 1.10 # d\nz:\nf: {a: }\n", "# c\nv: 1.10 # d\nz:\nf: {a: null}\nlimit: 50\n"},
		{YAML, limit, "limit: &l 5\nother: *l\n", "limit: 55\nother: 5\n"},
		{YAML, size, "b: &b {size: 1, x: 0}\ndb:\n  <<: *b\n", "b: &b {size: 1, x: 0}\ndb:\n  <<: *b\n  size: 9\n"},
		{YAML, size, "b: &b {size: 1, x: 0}\ndb: *b\n", "b: &b {size: 1, x: 0}\ndb:\n  size: 9\n  x: 0\n"},
		{YAML, size, "db: # c\nx: 0\n", "db: # c\n  size: 9\nx: 0\n"},
		{YAML, tag, "tags: [1.10, 007] # c\n", "tags: [x, 1.10, 007] # c\n"},
		{YAML, note, "note: a\nx: 0\n", "x: 0\n"},
		{YAML, limit, `{"x": 1.10}`, `{"x":1.10,"limit":50}`},
		{JSON, limit, `{"z": 1e3, "limit": 5, "a": null}`, `{"z": 1e3, "limit": 55, "a": null}`},
		{JSON, limit, "{\n\t\"z\": 1.10\n}\n", "{\n\t\"z\": 1.10,\n\t\"Limit\": 50\n}\n"},
		{JSON, func(s *settings) { s.Wait *= 2 }, `{"wait": "10s"}`, `{"wait": "20s"}`},
		{JSON, func(s *settings) { s.Pools[0].Size++ }, `{"pools": [{"size": 1}]}`, `{"pools": [{"size": 2}]}`},
		{TOML, limit, "# c\nlimit = 5 # d\nm = 0o640\n", "# c\nlimit = 55 # d\nm = 0o640\n"},
		{TOML, size, "[db] # c\nx = 0 # d\n\n[e]\n", "[db] # c\nx = 0 # d\nSize = 9\n\n[e]\n"},
		{TOML, tag, "tags = ['a'] # c\n", "tags = [\"x\", 'a'] # c\n"},
		{TOML, note, "x = 0 # c\nnote = 'a'\n", "x = 0 # c\n"},
		{TOML, limit, "[[e]]\nd = 2020-01-02\n", "Limit = 50\n\n[[e]]\nd = 2020-01-02\n"},
	} {
		var before, after settings
		if err := errors.Join(decodeText(c.text, c.format, &before),
			decodeText(c.text, c.format, &after)); err != nil {
			t.Fatal(err)
		}
		c.change(&after)
		got, err := Editor[settings]{Format: c.format}.Update([]byte(c.text), before, after)
		if err != nil || string(got) != c.want {
			t.Errorf("%q:\ngot  %q, %v\nwant %q", c.text, got, err, c.want)
		}
	}
}

func TestDotEnvUpdatePreservesCommentsAndUnchangedLines(t *testing.T) {
	type variables = map[string]string
	got, err := Editor[variables]{Format: DotEnv}.Update([]byte("# c\nexport B=1 # d\nA=p$5\nC=\n"),
		variables{"A": "p$5", "B": "1", "C": ""}, variables{"A": "p$5", "B": "2", "D": "x"})
	if want := "# c\nexport B=2 # d\nA=p$5\nD=\"x\"\n"; err != nil || string(got) != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestDotEnvUpdatePreservesDependentValues(t *testing.T) {
	type variables = map[string]string
	got, err := Editor[variables]{Format: DotEnv}.Update(
		[]byte("# c\nA=1\nexport B=${A}x\nC=$B\n"),
		variables{"A": "1", "B": "1x", "C": "1x"}, variables{"A": "2", "B": "1x", "C": "1x"})
	if want := "# c\nA=2\nexport B=\"1x\"\nC=$B\n"; err != nil || string(got) != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestDotEnvCommentAfterEmptyValue(t *testing.T) {
	for text, want := range map[string]string{
		"A= # text":          "",
		"A=\t#\ttext\nB=1":   "",
		"export A =  #":      "",
		"A= #\r\nB=1\r\n":    "",
		"A:\u00a0# it's $B":  "",
		"A=#fff":             "#fff",
		"A= #fff":            "#fff",
		"A= #fff # text":     "#fff",
		"A=# text":           "# text",
		`A= "# text" # more`: "# text",
	} {
		var got map[string]string
		if err := decodeText(text, DotEnv, &got); err != nil || got["A"] != want {
			t.Errorf("A in %q = %q, %v, want %q", text, got["A"], err, want)
		}
	}
}

func TestDotEnvUpdatePreservesCommentAfterEmptyValue(t *testing.T) {
	type variables = map[string]string
	got, err := Editor[variables]{Format: DotEnv}.Update([]byte("A= # a\nB=  # b\n"),
		variables{"A": "", "B": ""}, variables{"A": "7", "B": "", "C": "8"})
	if want := "A=7 # a\nB=  # b\nC=8\n"; err != nil || string(got) != want {
		t.Errorf("Update = %q, %v, want %q", got, err, want)
	}
}
