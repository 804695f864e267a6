package filesync

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"errors"
	"strings"
	"unicode/utf8"

	"github.com/strata-coord/strata/internal/document"
)

// trim removes a byte order mark and the surrounding white space.
func trim(text string) string { return strings.TrimSpace(strings.TrimPrefix(text, "\ufeff")) }

func parserFor(format document.Format) func(string) (any, error) {
	return func(text string) (any, error) {
		doc, err := document.Parse([]byte(text), format)
		if errors.Is(err, document.ErrEmpty) && format != document.JSON {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		return addSpellings(doc.Value(), doc.Root, format), nil
	}
}

func encodeYAML(v any) (string, error) {
	text, err := document.Encode(v, document.YAML)
	return strings.TrimSuffix(string(text), "\n"), err
}

// toEncodable converts a scalar for an encoder.
func toEncodable(v any) (any, error) {
	if i, ok := v.(instance); ok {
		return i.fields(), nil
	}
	return v, nil
}

// toJSONScalar is like toEncodable, but refuses the bytes that package json would replace.
func toJSONScalar(v any) (any, error) {
	if text, ok := v.(string); ok && !utf8.ValidString(text) {
		return nil, usageError(`JSON cannot hold a string that is not UTF-8: use "b64enc"`)
	}
	return toEncodable(v)
}

func decoderFor(decode func(string) ([]byte, error)) func(string) (string, error) {
	return func(text string) (string, error) {
		data, err := decode(trim(text))
		return string(data), err
	}
}

// decryptAES is sprig's function, but checks the padding, which reveals most wrong passwords.
func decryptAES(password, text string) (string, error) {
	data, err := base64.StdEncoding.DecodeString(text)
	if err != nil || text == "" {
		return "", err
	} else if len(data) < 2*aes.BlockSize || len(data)%aes.BlockSize != 0 {
		return "", usageError("the text is not a result of sprig's encryptAES")
	}
	key := make([]byte, 32)
	copy(key, password)
	block, err := aes.NewCipher(key)
	if err != nil {
		return "", err
	}

	iv, data := data[:aes.BlockSize], data[aes.BlockSize:]
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(data, data)
	padding := data[len(data)-1]
	plain, padded := bytes.CutSuffix(data, bytes.Repeat([]byte{padding}, int(padding)))
	return string(plain), require(padded && padding > 0, "the password is wrong, or the text is corrupt")
}
