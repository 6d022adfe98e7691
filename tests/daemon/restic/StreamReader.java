// Reads ZIP archives as streams, and prints a line for each entry: the archive, the entry's date in
// seconds, the SHA-256 of its content, and its name as hexadecimal UTF-8.

import java.io.BufferedInputStream;
import java.io.FileInputStream;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.util.HexFormat;
import java.util.zip.ZipEntry;
import java.util.zip.ZipInputStream;

class StreamReader {
    public static void main(String[] archives) throws Exception {
        HexFormat hex = HexFormat.of();
        for (String archive : archives) {
            var file = new BufferedInputStream(new FileInputStream(archive));
            try (var zip = new ZipInputStream(file, StandardCharsets.ISO_8859_1)) {
                for (ZipEntry entry; (entry = zip.getNextEntry()) != null; ) {
                    var digest = MessageDigest.getInstance("SHA-256");
                    var buffer = new byte[1 << 16];
                    for (int length; (length = zip.read(buffer)) >= 0; ) {
                        digest.update(buffer, 0, length);
                    }
                    long seconds = entry.getLastModifiedTime().toInstant().getEpochSecond();
                    byte[] name = entry.getName().getBytes(StandardCharsets.UTF_8);
                    System.out.printf("%s %d %s %s%n", archive, seconds,
                        hex.formatHex(digest.digest()), hex.formatHex(name));
                }
            }
        }
    }
}
