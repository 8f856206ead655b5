package io.forebay.hadoop.events;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.HttpURLConnection;
import java.net.URI;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import javax.net.ssl.HttpsURLConnection;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLHandshakeException;
import javax.net.ssl.SSLSocketFactory;
import javax.net.ssl.TrustManagerFactory;

/** The webhook of a mount. */
final class Webhook {
  private static final int TIMEOUT_MS = 30_000;

  /** Most bytes that are read of a token file or an answer. */
  private static final int MAX_TEXT = 2048;

  private final URI url;
  private final String tokenFile;
  private final SSLSocketFactory sockets;

  /** Without the files, it takes the token from the environment and trusts what Java trusts. */
  Webhook(URI url, String tokenFile, String caFile) throws Failure {
    boolean isHttp = "http".equals(url.getScheme()) || "https".equals(url.getScheme());
    if (!isHttp || url.getHost() == null || url.getUserInfo() != null) {
      throw new Failure("the webhook needs a URL such as https://HOST/PATH, without a user");
    }
    this.url = url;
    this.tokenFile = tokenFile;
    sockets = caFile == null ? HttpsURLConnection.getDefaultSSLSocketFactory() : trusting(caFile);
    token();
  }

  /** Returns when Forebay has accepted the changes. */
  void post(String body) throws Failure, InterruptedException {
    Retry.run("post to " + url, () -> send(body));
  }

  private String send(String body) throws IOException, Failure {
    HttpURLConnection request = (HttpURLConnection) url.toURL().openConnection();
    if (request instanceof HttpsURLConnection) {
      ((HttpsURLConnection) request).setSSLSocketFactory(sockets);
    }
    request.setConnectTimeout(TIMEOUT_MS);
    request.setReadTimeout(TIMEOUT_MS);
    request.setInstanceFollowRedirects(false);
    request.setRequestProperty("Authorization", "Bearer " + token());
    request.setRequestProperty("Content-Type", "application/json");
    request.setDoOutput(true);
    try (OutputStream output = request.getOutputStream()) {
      output.write(body.getBytes(UTF_8));
    } catch (SSLHandshakeException error) {
      if (error.getCause() instanceof CertificateException) {
        throw new Failure(
            "cannot trust " + url + ": check its host and --ca-file: " + error.getMessage());
      }
      throw error;
    }
    int status = request.getResponseCode();
    String answer = read(status < 400 ? request.getInputStream() : request.getErrorStream());
    if (status == 200) {
      return answer;
    }
    if (status >= 500 || status == 429) {
      throw new IOException("status " + status + ": " + answer);
    }
    throw new Failure(url + " refuses the events with status " + status + ": " + answer);
  }

  /** Reads the file for each request, so that a new token needs no restart. */
  private String token() throws Failure {
    String token = System.getenv().getOrDefault("FOREBAY_WEBHOOK_TOKEN", "").trim();
    if (tokenFile != null) {
      try {
        token = read(new FileInputStream(tokenFile));
      } catch (IOException error) {
        throw new Failure("cannot read --token-file: " + error.getMessage());
      }
    }
    if (!token.matches("[!-~]{16,1024}")) {
      throw new Failure(
          "--token-file or FOREBAY_WEBHOOK_TOKEN must have a token of 16 to 1,024 characters");
    }
    return token;
  }

  /** Also closes the stream, which may be null. */
  private static String read(InputStream stream) throws IOException {
    byte[] text = new byte[MAX_TEXT];
    int length = 0;
    try (InputStream input = stream) {
      int count;
      while (input != null && (count = input.read(text, length, MAX_TEXT - length)) > 0) {
        length += count;
      }
    }
    return new String(text, 0, length, UTF_8).trim();
  }

  private static SSLSocketFactory trusting(String caFile) throws Failure {
    try (InputStream input = new FileInputStream(caFile)) {
      KeyStore roots = KeyStore.getInstance(KeyStore.getDefaultType());
      roots.load(null, null);
      for (Certificate root : CertificateFactory.getInstance("X.509").generateCertificates(input)) {
        roots.setCertificateEntry("root-" + roots.size(), root);
      }
      if (roots.size() == 0) {
        throw new CertificateException(caFile + " is empty");
      }
      TrustManagerFactory trust = TrustManagerFactory.getInstance("PKIX");
      trust.init(roots);
      SSLContext context = SSLContext.getInstance("TLS");
      context.init(null, trust.getTrustManagers(), null);
      return context.getSocketFactory();
    } catch (IOException | GeneralSecurityException error) {
      throw new Failure("--ca-file needs certificates in PEM: " + error.getMessage());
    }
  }
}
